/**
 * The file system of a lab machine on which the user installs Muster. The machine has its own /etc,
 * /usr/local/bin and /var/lib/muster, which survive power cuts, and cannot write to the rest of /usr.
 */
import { existsSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { command } from "./command.ts";
import { inMachine } from "./machine.ts";

const binDirectory = "/usr/local/bin";

// /var/lib becomes a tmpfs with links to the host's entries, because the mount point /var/lib/muster must not
// be created on the host. Without the databases of the package managers, no package can be half installed.
const mountScript = `
  mkdir -p /run/host/bin /run/host/lib
  mount --bind "$1/etc" /etc
  mount --rbind /usr /usr
  mount -o remount,bind,ro /usr
  mount --bind -o ro ${binDirectory} /run/host/bin
  mount --bind "$1/bin" ${binDirectory}
  mount --rbind /var/lib /run/host/lib
  mount -t tmpfs -o mode=755 tmpfs /var/lib
  cd /var/lib
  ln -s ../../run/host/lib/* .
  rm -f muster systemd apt dpkg dnf rpm pacman
  mkdir muster
  mount --bind "$2" muster`;

/** Creates the machine's private directories in `root`. `settings` become its /etc/muster/muster.yaml. */
export async function createSystemDirectories(root: string, settings: object): Promise<void> {
  mkdirSync(join(root, "bin"), { recursive: true });
  // The host may keep programs that the agent needs, such as runc, in this directory.
  for (const name of readdirSync(binDirectory))
    if (name !== "muster") symlinkSync(`/run/host/bin/${name}`, join(root, "bin", name));
  await command(["cp", "-a", "/etc", root]);
  for (const path of ["etc/muster", "etc/systemd/system/muster.service"])
    rmSync(join(root, path), { recursive: true, force: true });
  mkdirSync(join(root, "etc/muster"));
  // JSON is valid YAML.
  writeFileSync(join(root, "etc/muster/muster.yaml"), `${JSON.stringify(settings, undefined, 2)}\n`);
}

export async function mountSystemDirectories(pid: number, root: string, disk: string): Promise<void> {
  await command(inMachine(pid, ["sh", "-ec", mountScript, "sh", root, disk]));
}

/** Returns the machine's path to the binary that the user installed, if there is one. */
export function installedProgram(root: string): string | undefined {
  return existsSync(join(root, "bin/muster")) ? `${binDirectory}/muster` : undefined;
}
