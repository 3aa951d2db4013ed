/** An SFTP server for backups: a real sshd in a network namespace. Its account and its files exist only in its own mount namespace. */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { notYet, waitFor } from "../wait-for.ts";
import { mustRun } from "./binary.ts";
import { versionSettingsOf } from "./sshd.ts";

export const sftpPrograms: readonly string[] = ["sshd", "ssh", "ssh-keygen", "unshare", "nsenter", "ip"];
export const sftpPort = 2222;

export class SftpServer implements AsyncDisposable {
  /** Has the keys `key`, `host-key` and `other-key`, each with a .pub file. */
  readonly directory: string;
  /** An address with the user, the port and an absolute path. */
  readonly repository: string;
  readonly process: Bun.Subprocess;

  private constructor(directory: string, address: string, process: Bun.Subprocess) {
    this.directory = directory;
    this.repository = `sftp://ann@${address}:${sftpPort}//run/files/backups`;
    this.process = process;
  }

  /** Creates `directory`. `enter` is a command that runs its arguments in the network namespace that has `address`. */
  static async start(directory: string, address: string, enter: readonly string[]): Promise<SftpServer> {
    const path = (name: string): string => join(directory, name);
    const sshd = Bun.which("sshd") ?? "";
    await mkdir(directory);
    for (const key of ["key", "host-key", "other-key"])
      await mustRun(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path(key)]);
    await Bun.write(
      path("passwd"),
      "root:*:0:0::/:/bin/sh\nann:*:61001:61001::/run/files:/bin/sh\nsshd:*:61100:61100::/run/sshd:/bin/false\n",
    );
    await Bun.write(path("banner"), "Unauthorized access is forbidden\n");
    const settings = [
      `ListenAddress ${address}:${sftpPort}`,
      `HostKey ${path("host-key")}`,
      `Banner ${path("banner")}`,
      "AuthorizedKeysFile /run/key.pub",
      "StrictModes no",
      "PidFile none",
      "Subsystem sftp internal-sftp",
      ...versionSettingsOf(sshd),
    ];
    await Bun.write(path("sshd_config"), `${settings.join("\n")}\n`);
    const script = `ip link set lo up; mount -t tmpfs -o mode=755 tmpfs /run; mount --bind "$0/passwd" /etc/passwd
      mkdir /run/sshd; install -d -o 61001 /run/files; install -m 644 "$0/key.pub" /run; exec "$1" -D -e -f "$0/sshd_config"`;
    const log = Bun.file(path("log"));
    const words = [...enter, "unshare", "--mount", "sh", "-ec", script, directory, sshd];
    const server = new SftpServer(directory, address, Bun.spawn(words, { stdio: ["ignore", "ignore", log] }));
    await waitFor("sshd listens", async () => {
      const text = await Bun.file(path("log")).text();
      return text.includes("Server listening") || notYet(text);
    }).catch(async (error: unknown) => {
      await server[Symbol.asyncDispose]();
      throw error;
    });
    return server;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.process.kill("SIGKILL");
    await this.process.exited;
  }
}
