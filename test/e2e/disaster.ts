/**
 * Runs the commands of docs/guides/volume-backups.md in a lab with six machines. The first three are destroyed, and
 * the fleet is restored on the others, which have never had an agent.
 */
import { readFileSync } from "node:fs";
import { rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { backup } from "../../src/addons/backup/backup.ts";
import { defined } from "../../src/model/assert.ts";
import { type } from "./backup-guide.ts";
import { binaryPath } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import type { Fleet } from "./fleet.ts";
import { resticImage, S3Server } from "./s3-server.ts";

export const oldMachines = ["n1", "n2", "n3"];
export const newMachines = ["n4", "n5", "n6"];

const page = readFileSync(join(import.meta.dir, "../../docs/guides/volume-backups.md"), "utf8");
const blocks = [...page.matchAll(/```sh\n(.*?)```/gs)].map((block) => block[1]);

export class Disaster {
  readonly s3: S3Server;
  readonly #fleet: Fleet;
  readonly #namespace: string;

  private constructor(fleet: Fleet, s3: S3Server, namespace: string) {
    this.#fleet = fleet;
    this.s3 = s3;
    this.#namespace = namespace;
  }

  /** `namespace` replaces the guide's `shop`. Stop `s3` before the lab is removed. */
  static async prepare(fleet: Fleet, namespace: string): Promise<Disaster> {
    const image = backup.parameters.find(({ name }) => name === "restic-image")?.default;
    await pushExampleImages(fleet, { [defined(image, "the default image")]: resticImage });
    return new Disaster(fleet, await S3Server.start(fleet), namespace);
  }

  /** Runs the guide's block that contains `words`, and returns its output. */
  follow(machine: string, words: string): Promise<string> {
    return type(this.#fleet, machine, this.#block(words));
  }

  async writeFleetFile(): Promise<string> {
    return this.#onMachine(
      "n1",
      `export MUSTER_DATA_DIR=$(dirname "$MUSTER_SOCKET")\n${this.#block("muster backup")}`,
    );
  }

  async destroyMachines(machines: readonly string[] = oldMachines): Promise<void> {
    await this.#fleet.lab("kill", ...machines);
    for (const machine of machines) await rm(this.#fleet.dataDirectory(machine), { recursive: true });
  }

  async restoreFleet(machines: readonly string[] = newMachines): Promise<void> {
    const first = defined(machines[0], "a new machine");
    const printed = await this.#onMachine(first, this.#block("--restore"));
    const command = defined(/muster up .*--join.*/.exec(printed)?.[0], `a join command in: ${printed}`);
    for (const machine of machines.slice(1)) await this.#onMachine(machine, command);
    await this.#fleet.untilListed(first, machines);
  }

  #block(words: string): string {
    return defined(
      blocks.find((block) => block?.includes(words)),
      `the guide's block with ${words}`,
    )
      .replace("s3:https://s3.example.org/backups", this.s3.repository)
      .replaceAll("shop", this.#namespace);
  }

  #onMachine(machine: string, lines: string): Promise<string> {
    const script = `cd "$0"; PATH=$1:$PATH\n${lines}`;
    return this.#fleet.lab(
      "exec",
      machine,
      "--",
      "sh",
      "-ec",
      script,
      this.#fleet.directory,
      dirname(binaryPath),
    );
  }
}
