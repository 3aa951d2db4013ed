/** A fleet of the base release, and the runs of `muster node upgrade` on it. */
import { join } from "node:path";
import { mustRun } from "../../e2e/binary.ts";
import { packRelease } from "../../e2e/release-programs.ts";
import { waitFor } from "../../wait-for.ts";
import { enableUfw, installPackage, startFleet } from "../rig/install.ts";
import type { Rig } from "../rig/rig.ts";

/** Starts the fleet behind ufw, and extracts the new package for the operator's client. */
export async function startOldFleet(rig: Rig, newPackage: string): Promise<void> {
  const oldPackage = await packRelease();
  await mustRun(["dpkg-deb", "--extract", newPackage, join(rig.directory, "client")]);
  await rig.each(enableUfw);
  await rig.each((system) => installPackage(system, oldPackage));
  await startFleet(rig);
}

/** Upgrades systems from outside the fleet, and reaches the API through n1. */
export class UpgradeRun {
  readonly exited: Promise<number>;
  /** Both stdout and stderr, so far. */
  output = "";
  readonly #child: Bun.Subprocess<"pipe", "pipe", "pipe">;

  constructor(rig: Rig, flags: readonly string[], systems = rig.systems) {
    const muster = join(rig.directory, "client/usr/bin/muster");
    const hosts = systems.map(({ name }) => name);
    const child = rig.switch.spawn(muster, "--host", "ssh://n1", "node", "upgrade", ...flags, ...hosts);
    this.#child = child;
    this.exited = Promise.all([this.#read(child.stdout), this.#read(child.stderr)]).then(() => child.exited);
  }

  async untilPrinted(pattern: RegExp): Promise<void> {
    await waitFor(`node upgrade prints ${pattern}`, () => {
      if (this.#child.exitCode !== null) throw new Error(`node upgrade has exited:\n${this.output}`);
      return pattern.test(this.output);
    });
  }

  async kill(): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#child.exited;
  }

  async #read(stream: ReadableStream<Uint8Array>): Promise<void> {
    for await (const bytes of stream) {
      const text = Buffer.from(bytes).toString();
      this.output += text;
      console.log(`${new Date().toISOString()} ${text.trimEnd()}`);
    }
  }
}
