/** An emulated Debian 13 machine with its own kernel. It has no network device, and takes commands on a serial port. */
import { readFileSync } from "node:fs";
import { mkdir, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import type { Ran } from "../../e2e/binary.ts";
import { canRun } from "../../integration/machine-needs.ts";
import { buildBusyboxImage } from "../../integration/registry.ts";
import { notYet, waitFor } from "../../wait-for.ts";
import { currentPackage } from "../rig/packages.ts";
import { type BootFiles, buildBootFiles } from "./disk.ts";

/** Reads one script per line, and replies with its exit code, stdout and stderr. The texts are in base64. */
const commandLoop = `exec <>/dev/ttyS1 >&0
stty raw -echo
echo ready
while read -r script; do
  bash -e -o pipefail -c "$(base64 -d <<<"$script")" </dev/null >/run/stdout 2>/run/stderr
  echo "$? $(base64 -w0 /run/stdout) $(base64 -w0 /run/stderr)"
done`;

const commandUnit = `[Service]
ExecStart=/bin/bash /root/commands
WorkingDirectory=/root
`;

/** Units that only cost CPU time here. */
const maskedUnits = [
  ...["docker.service", "docker.socket", "containerd.service", "ssh.service"],
  ...["getty.target", "timers.target", "ldconfig.service", "e2scrub_reap.service"],
];

const kernelArguments = [
  ...["console=ttyS0", "quiet", "printk.devkmsg=on", "panic=-1", "systemd.wants=commands.service"],
  // These make the emulation faster.
  ...["mitigations=off", "cryptomgr.notests", "init_on_alloc=0", "norandmaps"],
  ...maskedUnits.map((unit) => `systemd.mask=${unit}`),
];

/** Returns whether this machine can run a guest. Otherwise acts as `canRun` does. */
export function canRunGuest(): boolean {
  const programs = ["qemu-system-x86_64", "mmdebstrap", "mke2fs", "xz", "busybox", "umoci"];
  if (process.arch === "x64") return canRun("the guest", programs);
  console.warn("skipped the guest: it needs an x86-64 host");
  return false;
}

export class Guest {
  readonly #qemu: Bun.Subprocess<"pipe", "pipe", "inherit">;
  readonly #replies: AsyncIterator<string>;
  readonly #directory: string;
  readonly #consolePath: string;

  private constructor(
    directory: string,
    { kernel, initrd, disk }: BootFiles,
    extraArguments: readonly string[],
  ) {
    this.#directory = directory;
    this.#consolePath = join(directory, "console");
    this.#qemu = Bun.spawn(
      [
        ...["setpriv", "--pdeathsig", "KILL", "qemu-system-x86_64", "-nodefaults", "-no-reboot"],
        // With -icount, the guest's clock follows its instructions, so a busy host causes no timeouts.
        ...["-accel", "tcg", "-icount", "shift=0", "-cpu", "Nehalem", "-m", "2048", "-display", "none"],
        ...[
          "-kernel",
          kernel,
          "-initrd",
          initrd,
          "-append",
          [...kernelArguments, ...extraArguments].join(" "),
        ],
        ...["-drive", `file=${disk},format=raw,if=virtio,cache=unsafe`, "-device", "virtio-rng-pci"],
        ...["-serial", `file:${this.#consolePath}`, "-serial", "stdio"],
      ],
      { stdio: ["pipe", "pipe", "inherit"] },
    );
    this.#replies = createInterface(Readable.from(this.#qemu.stdout))[Symbol.asyncIterator]();
  }

  /** Boots a guest that has the package, and a busybox image in /root/image. The arguments are for the kernel. */
  static async boot(extraArguments: readonly string[] = []): Promise<Guest> {
    const directory = await mkdtemp(join(tmpdir(), "muster-guest-"));
    try {
      await mkdir(join(directory, "files/root"), { recursive: true });
      await buildBusyboxImage(directory, join(directory, "files/root/image"), "1");
      await Bun.write(join(directory, "files/root/commands"), commandLoop);
      await Bun.write(join(directory, "files/etc/systemd/system/commands.service"), commandUnit);
      const guest = new Guest(
        directory,
        await buildBootFiles(directory, await currentPackage()),
        extraArguments,
      );
      await guest.#reply();
      return guest;
    } catch (error) {
      await rm(directory, { recursive: true, force: true });
      throw error;
    }
  }

  /** Runs a Bash script as root in /root. The script ends at its first failed command. */
  async run(script: string): Promise<Ran> {
    await this.#qemu.stdin.write(`${Buffer.from(script).toBase64()}\n`);
    await this.#qemu.stdin.flush();
    const [code, ...texts] = (await this.#reply()).split(" ");
    const [out = "", errors = ""] = texts.map((text) => Buffer.from(text, "base64").toString().trim());
    return { code: Number(code), out, errors };
  }

  /** Returns a script's trimmed stdout. Rejects on a non-zero exit code. */
  async text(script: string): Promise<string> {
    const { code, out, errors } = await this.run(script);
    if (code !== 0) throw new Error(`${script}: exit code ${code}\n${out}\n${errors}`);
    return out;
  }

  /** Repeats a script until it succeeds, and returns its output. */
  until(script: string): Promise<string> {
    return waitFor(`this succeeds: ${script}`, async () => {
      const { code, out, errors } = await this.run(script);
      return code === 0 ? out : this.pause(`${out}${errors}`);
    });
  }

  /** Ends a failed poll. The guest's clock barely advances while commands run, so the guest must idle too. */
  async pause(reason: string): Promise<ReturnType<typeof notYet>> {
    await this.text("sleep 2");
    return notYet(reason);
  }

  /** Shuts the guest down, and returns the messages of systemd and the kernel. */
  async shutDown(): Promise<string> {
    await this.text(`systemctl log-target kmsg; systemctl log-level info; dmesg --console-level debug
      systemd-run --on-active=1 --timer-property=AccuracySec=1 systemctl poweroff`);
    await this.#qemu.exited;
    return readFileSync(this.#consolePath, "utf8");
  }

  /** Kills the guest, and removes its disk. */
  async remove(): Promise<void> {
    this.#qemu.kill("SIGKILL");
    await this.#qemu.exited;
    await rm(this.#directory, { recursive: true, force: true });
  }

  async #reply(): Promise<string> {
    const line = await this.#replies.next();
    if (line.done === true)
      throw new Error(
        `the guest has stopped; its console shows:\n${readFileSync(this.#consolePath, "utf8")}`,
      );
    return line.value;
  }
}
