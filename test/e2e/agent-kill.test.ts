/**
 * Tests of one machine under load whose agent is killed at random moments, or which loses power. Nothing may
 * be lost, duplicated or left behind.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { createRng } from "../../src/core/rng.ts";
import { rounds, runSeed } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet, retried, type Container } from "./fleet.ts";
import { stateOf, type MachineState } from "./machine-state.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const kills = rounds(6, 100);
const rng = createRng(runSeed);

const machine = "n1";

describe.skipIf(missing.length > 0)("one machine", () => {
  let fleet: Fleet;
  let before: MachineState;
  beforeAll(async () => {
    fleet = await Fleet.up("kill", 1);
    // State that the first deployment creates permanently, such as rules and the image, is not a leftover.
    await fleet.text(machine, "run", fleet.image, "--name", "first", "-p", "18080:80", "--wait");
    await fleet.text(machine, "delete", "first", "--yes", "--wait");
    await untilNothingPromised();
    before = await waitFor("nothing of the first deployment remains", async () => {
      const state = await stateOf(fleet, machine);
      const text = JSON.stringify(state);
      return /\b18080\b|first-0-|"(conmon|runc)/.test(text) ? notYet(text) : state;
    });
  });
  afterAll(async () => fleet?.down());

  /**
   * Keeps scaling, creating and deleting, regardless of errors. `acknowledged` is the last acknowledged size,
   * or -1 if unknown.
   */
  class Load {
    readonly #over = new AbortController();
    readonly #ended: Promise<void>;
    acknowledged = 2;

    constructor() {
      this.#ended = Promise.all([this.#scale(), this.#comeAndGo()]).then(() => undefined);
    }

    async stop(): Promise<void> {
      this.#over.abort();
      await this.#ended;
    }

    async #scale(): Promise<void> {
      for (let turn = 0; !this.#over.signal.aborted; turn++) {
        const wanted = 1 + (turn % 5);
        const scaled = fleet.client(machine).scale({ namespace: "default", name: "tide" }, wanted);
        this.acknowledged = await scaled.then(
          () => wanted,
          () => -1,
        );
        await Bun.sleep(50);
      }
    }

    async #comeAndGo(): Promise<void> {
      for (let turn = 0; !this.#over.signal.aborted; turn++) {
        const port = `${18_100 + (turn % 50)}:80`;
        await fleet.on(machine, "run", fleet.image, "--name", "foam", "-p", port);
        await fleet.on(machine, "delete", "foam", "--yes");
      }
    }
  }

  async function untilNothingPromised(): Promise<void> {
    await waitFor("no promises remain", () =>
      fleet
        .client(machine)
        .promises("node")
        .then(({ promises }) => promises.length === 0 || notYet(JSON.stringify(promises)), retried),
    );
  }

  /** Asserts that no replica runs twice. */
  function expectNoDoubles(name: string): void {
    const replicas = fleet.containers(name).map((one: Container) => one.replica);
    expect(replicas).toEqual([...new Set(replicas)]);
  }

  async function untilSettled(load: Load): Promise<void> {
    const { desired } = await waitFor("tide is known", () => fleet.inspect(machine, "tide").catch(retried));
    if (load.acknowledged > 0) expect(desired).toBe(load.acknowledged);
    await fleet.untilExactly(machine, "tide", desired);
  }

  async function untilAsBefore(): Promise<void> {
    for (const { name } of await fleet.json<readonly { readonly name: string }[]>(machine, "ps"))
      await waitFor(`${name} is deleted`, async () => {
        const said = await fleet.on(machine, "delete", name, "--yes", "--wait");
        return said.code === 0 || /no deployment/.test(said.errors) || notYet(said.errors);
      });
    await untilNothingPromised();
    let after: MachineState | undefined;
    await waitFor("the machine is back in its initial state", async () => {
      after = await stateOf(fleet, machine);
      return Bun.deepEquals(after, before);
    }).catch(() => undefined);
    expect(after).toEqual(before);
  }

  test("nothing is lost, duplicated or left behind when the agent is killed at random moments under load", async () => {
    await fleet.text(machine, "run", fleet.image, "--name", "rock", "-r", "3", "-p", "80", "--wait");
    await fleet.text(machine, "run", fleet.image, "--name", "tide", "-r", "2", "--wait");
    const rocks = fleet.containers("rock");
    const load = new Load();
    try {
      for (let round = 0; round < kills; round++) {
        // Short waits hit the agent's startup, and long waits hit a container operation.
        await Bun.sleep(rng.int(round % 3 === 0 ? 40 : 400));
        await fleet.lab("kill-agent", machine);
        // Simulate an agent killed between creating a container's directory and writing its metadata.
        if (round === 0) mkdirSync(join(fleet.dataDirectory(machine), "containers/containers/lost-0"));
        expect(fleet.containers("rock")).toEqual(rocks);
        expectNoDoubles("tide");
        await fleet.lab("start-agent", machine);
        expect(fleet.containers("rock")).toEqual(rocks);
        expectNoDoubles("tide");
      }
    } finally {
      await load.stop();
    }
    await untilSettled(load);
    expect(fleet.containers("rock")).toEqual(rocks);
    const restarts = (await fleet.inspect(machine, "rock")).replicas.map((replica) => replica.restarts);
    expect(restarts).toEqual([0, 0, 0]);
    await untilAsBefore();
  });

  test("after a power loss under load, exactly the promised replicas return", async () => {
    await fleet.text(machine, "run", fleet.image, "--name", "rock", "-p", "18090:80", "--wait");
    await fleet.text(machine, "run", fleet.image, "--name", "tide", "-r", "2", "--wait");
    for (let round = 0; round < rounds(1, 8); round++) {
      const load = new Load();
      await Bun.sleep(100 + rng.int(600));
      await fleet.lab("kill", machine);
      await load.stop();
      expect([...fleet.containers("rock"), ...fleet.containers("tide")]).toEqual([]);
      await fleet.lab("start", machine);
      await fleet.untilExactly(machine, "rock", 1);
      await untilSettled(load);
    }
    await untilAsBefore();
  });
});
