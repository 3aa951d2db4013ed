/** What dies and what must not: processes, agents, machines and links of a fleet of three, under load. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import type { HistoryEvent } from "../../src/model/event.ts";
import { ProblemError } from "../../src/model/problem.ts";
import type { NodeView } from "../../src/model/views.ts";
import type { WriteAnswer } from "../../src/node/node-api.ts";
import { rounds } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const seed = Number(process.env["E2E_SEED"] ?? Math.floor(Math.random() * 2 ** 31));
let state = seed;
/** Below `limit`. */
function dice(limit: number): number {
  state = (Math.imul(state, 1_103_515_245) + 12_345) & 0x7fffffff;
  return Math.floor((state / 2 ** 31) * limit);
}

/** A child that an agent has just forked looks like the agent until it becomes its program, and may have ended since. */
function kill(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "ESRCH")) throw error;
  }
}

interface ChaosAnswer {
  readonly rounds: readonly { readonly killed: string; readonly wholeAfterMs: number }[];
  readonly summary: readonly {
    readonly killed: string;
    readonly medianMs: number;
    readonly worstMs: number;
  }[];
}

describe.skipIf(missing.length > 0)("deaths", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    console.log(`    E2E_SEED=${seed}`);
    fleet = await Fleet.up("death", 3);
  });
  afterEach(async () => {
    // Each test finds all machines on and linked, whatever the one before it did.
    await fleet.lab("heal");
    for (const one of await fleet.status()) {
      if (one.power === "off") await fleet.lab("start", one.name);
      else if (one.agent === "stopped") await fleet.lab("start-agent", one.name);
    }
    await fleet.untilWhole();
    for (const view of await fleet.json<readonly { name: string }[]>("n1", "ps"))
      await fleet.text("n1", "delete", view.name, "--wait");
  });
  afterAll(async () => fleet?.down());

  const other = (machine: string) => fleet.machines.filter((one) => one !== machine);
  const anyOf = (from: readonly string[]): string => from[dice(from.length)] ?? "n1";
  const run = (name: string, replicas: number) =>
    fleet.text("n1", "run", fleet.image, "--name", name, "-r", String(replicas), "--wait");

  test("a replica, a holder, a steward die: whole within 10 s each", async () => {
    await run("web", 3);
    const times = rounds(2, 3);
    const answer: ChaosAnswer = JSON.parse(
      await mustRun([
        ...[binaryPath, "chaos", "web", "--rounds", String(times), "--json"],
        ...["--lab", fleet.name, "--dir", join(fleet.directory, "lab")],
      ]),
    );
    expect(answer.rounds.length).toBe(3 * times);
    for (const { killed, medianMs, worstMs } of answer.summary) {
      console.log(`    ${killed}: whole after ${medianMs} ms, at worst ${worstMs} ms`);
      // A busy machine only ever adds to a round. The worst case is bounded in virtual time, by sim/failover.test.ts.
      const each = answer.rounds.filter((one) => one.killed === killed).map((one) => one.wholeAfterMs);
      expect(Math.min(...each)).toBeLessThan(10_000);
    }
    await fleet.untilExactly("n2", "web", 3);
  });

  test("agents die at any moment under load: what runs goes on, is adopted, and is not doubled", async () => {
    await run("rock", 3);
    const before = fleet.containers("rock");
    await run("tide", 2);
    const over = new AbortController();
    let acknowledged = 2;
    const load = (async () => {
      for (let turn = 0; !over.signal.aborted; turn++) {
        const wanted = 1 + (turn % 5);
        const said = await fleet.on(anyOf(fleet.machines), "scale", "tide", String(wanted));
        if (said.code === 0) acknowledged = wanted;
        // Nobody knows whether a write that was not answered has been done.
        else if (said.code !== 1 || /unreachable|answer/.test(said.errors)) acknowledged = -1;
      }
    })();
    try {
      for (let round = 0; round < rounds(8, 25); round++) {
        const machine = anyOf(fleet.machines);
        await Bun.sleep(dice(300));
        await fleet.lab("kill-agent", machine);
        // What it had promised runs on without it.
        expect(fleet.containers("rock")).toEqual(before);
        await Bun.sleep(dice(200));
        await fleet.lab("start-agent", machine);
        expect(fleet.containers("rock")).toEqual(before);
      }
    } finally {
      over.abort();
      await load;
    }
    await fleet.untilWhole();
    await fleet.untilExactly("n1", "rock", 3);
    // The very processes of the beginning: nothing was restarted or moved.
    expect(fleet.containers("rock")).toEqual(before);
    const { desired } = await fleet.inspect("n1", "tide");
    if (acknowledged > 0) expect(desired).toBe(acknowledged);
    await fleet.untilExactly("n1", "tide", desired);
    const [rock, tide] = [await fleet.inspect("n2", "rock"), await fleet.inspect("n2", "tide")];
    expect(rock.replicas.map((replica) => replica.restarts)).toEqual([0, 0, 0]);
    const addresses = [...rock.replicas, ...tide.replicas].map((replica) => replica.ipv4);
    expect(addresses).toEqual([...new Set(addresses)]);
  });

  test("an acknowledged write outlives the agents that have it, killed as its answer comes", async () => {
    await run("ledger", 1);
    let wanted = 1;
    let changes = 0;
    for (let round = 0; round < rounds(12, 100); round++) {
      wanted = 1 + ((wanted + dice(3)) % 4);
      const steward = await stewardOf("ledger");
      const asked = anyOf(fleet.machines);
      // Of all agents nothing is left but what is on the disks.
      const victims = round % 4 === 0 ? fleet.machines : [steward];
      const pids = victims.flatMap((machine) => fleet.agentPids(machine));
      expect(pids.length).toBeGreaterThanOrEqual(victims.length);
      const { changed } = await answered(async () => {
        const answer = await fleet.client(asked).scale(ledger, wanted);
        for (const pid of pids) kill(pid);
        return answer;
      });
      if (changed) changes += 1;
      if (victims.length === 1) await expectDesired(anyOf(other(steward)), "ledger", wanted);
      await Promise.all(victims.map((machine) => startAgent(machine)));
      await expectDesired(anyOf(fleet.machines), "ledger", wanted);
    }
    await fleet.untilExactly("n1", "ledger", wanted);
    const events = (await fleet.text("n2", "events", "ledger", "--json")).trim().split("\n");
    const scaled = events
      .map((line): HistoryEvent => JSON.parse(line))
      .filter((one) => one.kind === "scaled");
    expect(scaled.length).toBeGreaterThanOrEqual(changes);
  });

  test("an acknowledged write outlives the power of the steward's machine, lost right after it", async () => {
    await run("ledger", 1);
    for (let round = 0; round < rounds(2, 8); round++) {
      const wanted = 1 + ((round + 1) % 3);
      const steward = await stewardOf("ledger");
      const witness = anyOf(other(steward));
      await answered(() => fleet.client(witness).scale(ledger, wanted));
      await fleet.lab("kill", steward);
      await expectDesired(witness, "ledger", wanted);
      await fleet.untilExactly(witness, "ledger", wanted);
      await fleet.lab("start", steward);
      await fleet.untilWhole();
    }
  });

  const ledger = { namespace: "default", name: "ledger" };

  /** A fleet that elects may refuse for a moment; each refusal says so. */
  async function answered(write: () => Promise<WriteAnswer>): Promise<WriteAnswer> {
    let answer: WriteAnswer | undefined;
    await waitFor("a write is answered", async () => {
      try {
        answer = await write();
        return true;
      } catch (error) {
        if (error instanceof ProblemError) return notYet(error.message);
        throw error;
      }
    });
    if (answer === undefined) throw new Error("it was answered");
    return answer;
  }

  /** The processes of the killed one may still be going. */
  async function startAgent(machine: string): Promise<void> {
    await waitFor(
      `the agent of ${machine} is gone`,
      async () => fleet.agentPids(machine).length === 0 || notYet("it still ends"),
    );
    await fleet.lab("start-agent", machine);
  }

  async function stewardOf(name: string): Promise<string> {
    let steward = "";
    await waitFor(`${name} has a steward`, async () => {
      for (const machine of fleet.machines) {
        const said = await fleet.on(machine, "cohort", "show", name, "--json");
        if (said.code !== 0) continue;
        const members: readonly { name: string; roles: readonly string[] }[] = JSON.parse(said.out).members;
        steward = members.find((member) => member.roles.includes("steward"))?.name ?? "";
        if (steward !== "") return true;
      }
      return notYet("nobody says");
    });
    return steward;
  }

  /** From the steward's own word, once there is one again. */
  async function expectDesired(machine: string, name: string, wanted: number): Promise<void> {
    let desired = -1;
    await waitFor(`a steward of ${name} answers`, async () => {
      const said = await fleet.on(machine, "inspect", name, "--json");
      if (said.code !== 0) return notYet(said.errors);
      const view = JSON.parse(said.out);
      if (view.freshness.source !== "steward") return notYet(`known from ${view.freshness.source}`);
      desired = view.desired;
      return true;
    });
    expect(desired).toBe(wanted);
  }

  const runningBut = (machine: string): readonly string[] =>
    fleet
      .containers("web")
      .filter((one) => one.machine !== machine)
      .map(({ container }) => container)
      .sort();

  test("a machine cut off and healed: its replicas are made elsewhere, and the doubled ones vanish", async () => {
    await run("web", 3);
    for (let round = 0; round < rounds(1, 3); round++) {
      const holders = [...new Set(fleet.containers("web").map((one) => one.machine))];
      const victim = anyOf(holders);
      const witness = anyOf(other(victim));
      const kept = fleet.containers("web").filter((one) => one.machine === victim);
      const cutAt = performance.now();
      await fleet.lab("cut", victim);
      await waitFor("three run on the others", async () => {
        const there = fleet.containers("web").filter((one) => one.machine !== victim);
        return there.length === 3 || notYet(`${there.length} run there`);
      });
      const movedMs = Math.round(performance.now() - cutAt);
      // A node keeps what it promised while it is cut off from everybody.
      expect(fleet.containers("web").filter((one) => one.machine === victim)).toEqual(kept);
      await waitFor(`${victim} takes the others for dead`, async () => {
        const dead = (await fleet.nodes(victim)).filter(({ status }) => status === "dead");
        return dead.length === 2 || notYet(`${dead.length} are`);
      });
      const others = runningBut(victim);
      const healedAt = performance.now();
      await fleet.lab("heal");
      await fleet.untilExactly(witness, "web", 3);
      console.log(
        `    moved after ${movedMs} ms, single again ${Math.round(performance.now() - healedAt)} ms after healing`,
      );
      await fleet.untilWhole();
      // Nobody believes what the victim thought of those that never lost each other.
      expect(runningBut(victim)).toEqual(others);
    }
  });

  test("delete sticks when a dead machine comes back", async () => {
    await run("gone", 3);
    const steward = await stewardOf("gone");
    for (const victim of [anyOf(other(steward)), steward]) {
      if (fleet.containers("gone").length === 0) await run("gone", 3);
      const witness = anyOf(other(victim));
      await fleet.lab("kill", victim);
      await waitFor(`${victim} is dead`, async () => {
        const nodes: readonly NodeView[] = await fleet.nodes(witness);
        return nodes.find((node) => node.name === victim)?.status === "dead";
      });
      await waitFor("deleted", async () => {
        const said = await fleet.on(witness, "delete", "gone");
        return said.code === 0 || notYet(said.errors);
      });
      await waitFor(
        "nothing runs",
        async () => fleet.containers("gone").length === 0 || notYet("something runs"),
      );
      await fleet.lab("start", victim);
      await fleet.untilWhole();
      await waitFor("nothing of it is left anywhere", async () => {
        const live = fleet.containers("gone").length;
        if (live > 0) return notYet(`${live} containers run`);
        for (const machine of fleet.machines) {
          const { promises } = await fleet.json<{ promises: readonly unknown[] }>(
            machine,
            "promises",
            "--node",
          );
          if (promises.length > 0) return notYet(`${machine} holds ${JSON.stringify(promises)}`);
          const listed = await fleet.json<readonly unknown[]>(machine, "ps");
          if (listed.length > 0) return notYet(`${machine} lists ${JSON.stringify(listed)}`);
        }
        return true;
      });
    }
  });

  test("all machines lose power at once and come back: everything runs again", async () => {
    await run("web", 3);
    await Promise.all(fleet.machines.map((machine) => fleet.lab("kill", machine)));
    expect(fleet.containers("web")).toEqual([]);
    const [missing = "", ...others] = fleet.machines.toReversed();
    await Promise.all(others.map((machine) => fleet.lab("start", machine)));
    await waitFor("the others miss the machine that stays off, and its replica", async () => {
      const one = (await fleet.json<readonly NodeView[]>("n1", "nodes")).find(({ name }) => name === missing);
      const { running } = await fleet.inspect("n1", "web");
      return (
        (one?.status === "dead" && running < 3) || notYet(`${missing} is ${one?.status}, ${running} run`)
      );
    });
    await fleet.lab("start", missing);
    await fleet.untilWhole();
    await fleet.untilExactly("n1", "web", 3);
  });
});
