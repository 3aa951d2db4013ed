/** Write load for the upgrade test. */
import { isLong } from "../rounds.ts";
import { run } from "./binary.ts";
import type { Fleet } from "./fleet.ts";

/**
 * Keeps changing deployments, alternating between both CLI versions and all agents that are not being
 * replaced.
 */
export class Writes {
  readonly #fleet: Fleet;
  readonly #programs: readonly string[];
  readonly failures: string[] = [];
  count = 0;
  /** The last acknowledged size of `tide`. */
  acknowledged = 0;
  #avoided: string | undefined;
  #round = 0;
  #isPaused = true;
  #turns = Promise.resolve();
  #turn = Promise.resolve();

  constructor(fleet: Fleet, programs: readonly string[]) {
    this.#fleet = fleet;
    this.#programs = programs;
  }

  go(): void {
    this.#isPaused = false;
    this.#turns = this.#loop();
  }

  async pause(): Promise<void> {
    this.#isPaused = true;
    await this.#turns;
  }

  /** Stops using a machine's agent. Resolves when no request to it is in flight. */
  async avoid(machine: string | undefined): Promise<void> {
    this.#avoided = machine;
    await this.#turn;
  }

  async #loop(): Promise<void> {
    while (!this.#isPaused) {
      this.#turn = this.#change();
      await this.#turn;
      await Bun.sleep(isLong ? 0 : 1_000);
    }
  }

  async #change(): Promise<void> {
    this.#round += 1;
    const size = 1 + (this.#round % 4);
    if (await this.#write("scale", "tide", String(size))) this.acknowledged = size;
    const manifest = { name: "foam", image: this.#fleet.image, env: { TURN: String(this.count) } };
    await this.#write("apply", "-f", "-", JSON.stringify(manifest));
    if (size === 4) await this.#write("delete", "foam", "--wait");
  }

  async #write(...words: readonly string[]): Promise<boolean> {
    const machines = this.#fleet.machines.filter((one) => one !== this.#avoided);
    const machine = machines[this.count % machines.length] ?? "";
    const program = this.#programs[this.count % this.#programs.length] ?? "";
    this.count += 1;
    const isApplied = words[0] === "apply";
    const args = isApplied ? words.slice(0, -1) : words;
    const said = await run(
      [program, ...args],
      this.#fleet.environment(machine),
      isApplied ? words.at(-1) : undefined,
    );
    if (said.code === 0) return true;
    this.failures.push(`${program} ${args.join(" ")} at ${machine}: ${said.errors}`);
    return false;
  }
}
