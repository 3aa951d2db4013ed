/** The commands with which a test serves the release folder, and acts as a user who has nothing else. */
import { join } from "node:path";
import { testRelease } from "../../scripts/release-address.ts";

export const installCommand = `curl -fsSL ${testRelease.url}/install.sh | sh`;

/** Returns the command of a web server at the release's address. `directory` contains the folder test-release. */
export function releaseServer(directory: string): readonly string[] {
  return ["busybox", "httpd", "-f", "-p", new URL(testRelease.url).host, "-h", directory];
}

/** Returns a command that runs a script as the account nobody, to which the clone appears empty. */
export function asNewUser(home: string, script: string, ...variables: readonly string[]): readonly string[] {
  const hideClone = [
    "sh",
    "-ec",
    'mount -t tmpfs none "$0"; cd /; exec "$@"',
    join(import.meta.dir, "../.."),
  ];
  return [
    ...["unshare", "--mount", ...hideClone, "setpriv", "--reuid=nobody", "--regid=65534", "--clear-groups"],
    ...["env", "-i", `HOME=${home}`, `PATH=${home}/.local/bin:${home}/bin:/usr/bin:/bin`, ...variables],
    ...["sh", "-ec", script],
  ];
}
