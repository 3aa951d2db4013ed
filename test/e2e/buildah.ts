/** A real buildah whose storage is in a test's directory, and a project for it to build. */
import { chmodSync, copyFileSync, mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

/** Writes the program `buildah` into `bin`. */
export function installBuildah(
  bin: string,
  storage: string,
  { driver = "vfs", hasNetwork = false } = {},
): void {
  for (const folder of [bin, storage]) mkdirSync(folder, { recursive: true });
  const isolated = 'mount --bind "$0" /var/lib; mount -t tmpfs tmpfs /run; exec "$@"';
  writeFileSync(
    join(bin, "buildah"),
    `#!/bin/sh
export STORAGE_DRIVER=${driver} BUILDAH_ISOLATION=chroot
# Newer versions raise these limits by default, which needs CAP_SYS_RESOURCE.
if [ "$1" = build ]; then shift; set -- build --ulimit nofile=1024 --ulimit nproc=1024 "$@"; fi
exec unshare --mount ${hasNetwork ? "" : "--net"} sh -ec '${isolated}' ${storage} ${Bun.which("buildah")} "$@"
`,
  );
  chmodSync(join(bin, "buildah"), 0o755);
}

/** Writes the build context of a web server on port 8080, whose page is the build argument TEXT. */
export function writeWebContext(folder: string): void {
  mkdirSync(folder, { recursive: true });
  copyFileSync(Bun.which("busybox") ?? "", join(folder, "busybox"));
  writeFileSync(
    join(folder, "Dockerfile"),
    `FROM scratch
COPY busybox /busybox
ARG TEXT
RUN ["/busybox", "sh", "-c", "test \\"$TEXT\\" != broken && echo \\"$TEXT\\" > /index.html"]
STOPSIGNAL SIGKILL
CMD ["/busybox", "httpd", "-f", "-p", "8080", "-h", "/"]
`,
  );
}
