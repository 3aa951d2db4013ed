/** Tests of process, agent, machine and link failures in a fleet of three under load. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import type { WriteResponse } from "../../src/api/writes.ts";
import { createRng } from "../../src/core/rng.ts";
import type { HistoryEvent } from "../../src/model/cohort/event.ts";
import { isLong, rounds, runSeed } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun } from "./binary.ts";
import { Fleet, registryHost, retried, type Container } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const rng = createRng(runSeed);

/**
 * Kills a process that may have exited already. A freshly forked child looks like the agent until it calls
 * exec.
 */
function kill(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch (error) {
    if (!(error instanceof Error && "code" in error && error.code === "ESRCH")) throw error;
  }
}

interface ChaosReport {
  readonly rounds: readonly { readonly killed: string; readonly wholeAfterMs: number }[];
  readonly summary: readonly {
    readonly killed: string;
    readonly medianMs: number;
    readonly worstMs: number;
  }[];
}

describe.skipIf(missing.length > 0)("failures", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("death", 3);
  });
  afterEach(async () => fleet.reset());
  afterAll(async () => fleet?.down());

  const other = (machine: string) => fleet.machines.filter((one) => one !== machine);
  const anyOf = (from: readonly string[]): string => from[rng.int(from.length)] ?? "n1";
  const run = (name: string, replicas: number) =>
    fleet.text("n1", "run", fleet.image, "--name", name, "-r", String(replicas), "--wait");

  // sim/cohorts/failover.test.ts bounds the time of a failover, in virtual time.
  test("a deployment recovers from the death of a replica, of its machine and of the leader's machine", async () => {
    await run("web", 3);
    const times = rounds(1, 3);
    const answer: ChaosReport = JSON.parse(
      await mustRun([
        ...[binaryPath, "chaos", "web", "--rounds", String(times), "--json"],
        ...["--lab", fleet.name, "--dir", join(fleet.directory, "lab")],
      ]),
    );
    expect(answer.rounds.length).toBe(3 * times);
    expect(answer.summary.map(({ killed }) => killed)).toEqual(["replica", "holder", "steward"]);
    for (const { killed, medianMs, worstMs } of answer.summary) {
      console.log(`    ${killed}: whole after ${medianMs} ms, at worst ${worstMs} ms`);
    }
    await fleet.untilExactly("n2", "web", 3);
  });

  test("replicas keep running and are adopted without duplicates when agents die at random moments under load", async () => {
    await run("rock", 3);
    await run("tide", 2);
    const before = await waitFor("each shell of rock has started its sleep", () => {
      const rocks = fleet.containers("rock");
      return rocks.every(({ pids }) => pids.length === 2) ? rocks : notYet(JSON.stringify(rocks));
    });
    const over = new AbortController();
    let acknowledged = 2;
    let acknowledgedWrites = 0;
    const load = (async () => {
      for (let turn = 0; !over.signal.aborted; turn++) {
        const wanted = 1 + (turn % 5);
        const client = fleet.client(fleet.machines[turn % fleet.machines.length] ?? "n1");
        // A write that failed may still have been applied.
        acknowledged = await client.scale({ namespace: "default", name: "tide" }, wanted).then(
          () => wanted,
          () => -1,
        );
        if (acknowledged > 0) acknowledgedWrites += 1;
        await Bun.sleep(50);
      }
    })();
    try {
      for (let round = 0; round < rounds(3, 25); round++) {
        const machine = anyOf(fleet.machines);
        await Bun.sleep(rng.int(300));
        await fleet.lab("kill-agent", machine);
        // The promised replicas keep running without their agent.
        expect(fleet.containers("rock")).toEqual(before);
        await Bun.sleep(rng.int(200));
        await fleet.lab("start-agent", machine);
        expect(fleet.containers("rock")).toEqual(before);
      }
    } finally {
      over.abort();
      await load;
    }
    await fleet.untilAllAlive();
    expect(acknowledgedWrites).toBeGreaterThan(0);
    await fleet.untilExactly("n1", "rock", 3);
    // These are the original processes, so nothing was restarted or moved.
    expect(fleet.containers("rock")).toEqual(before);
    const { desired } = await fleet.inspect("n1", "tide");
    if (acknowledged > 0) expect(desired).toBe(acknowledged);
    await fleet.untilExactly("n1", "tide", desired);
    const [rock, tide] = [await fleet.inspect("n2", "rock"), await fleet.inspect("n2", "tide")];
    expect(rock.replicas.map((replica) => replica.restarts)).toEqual([0, 0, 0]);
    const addresses = [...rock.replicas, ...tide.replicas].map((replica) => replica.ipv4);
    expect(addresses).toEqual([...new Set(addresses)]);
  });

  test("an acknowledged write survives when its agents are killed right after the response", async () => {
    await run("ledger", 1);
    let wanted = 1;
    let changes = 0;
    for (let round = 0; round < rounds(2, 100); round++) {
      wanted = 1 + ((wanted + rng.int(3)) % 4);
      const leader = await leaderOf("ledger");
      const asked = anyOf(fleet.machines);
      // Every fourth round kills all agents, so that only the disks have the write.
      const victims = round % 4 === 0 ? fleet.machines : [leader];
      const pids = victims.flatMap((machine) => fleet.agentPids(machine));
      expect(pids.length).toBeGreaterThanOrEqual(victims.length);
      const { changed } = await retryWrite(async () => {
        const answer = await fleet.client(asked).scale(ledger, wanted);
        for (const pid of pids) kill(pid);
        return answer;
      });
      if (changed) changes += 1;
      if (victims.length === 1) await expectDesired(anyOf(other(leader)), "ledger", wanted);
      await Promise.all(victims.map((machine) => startAgent(machine)));
      await expectDesired(anyOf(fleet.machines), "ledger", wanted);
    }
    await fleet.untilExactly("n1", "ledger", wanted);
    // n2 responds from its own copy of the log, and its agent may have just started.
    await waitFor(`the history has ${changes} changes`, async () => {
      const events = (await fleet.text("n2", "events", "ledger", "--json")).trim().split("\n");
      const scaled = events
        .map((line): HistoryEvent => JSON.parse(line))
        .filter((one) => one.kind === "scaled");
      return scaled.length >= changes || notYet(`it has ${scaled.length}`);
    });
  });

  test("an acknowledged write survives when the leader's machine loses power right after it", async () => {
    await run("ledger", 1);
    for (let round = 0; round < rounds(1, 8); round++) {
      const wanted = 1 + ((round + 1) % 3);
      const leader = await leaderOf("ledger");
      const witness = anyOf(other(leader));
      await retryWrite(() => fleet.client(witness).scale(ledger, wanted));
      await fleet.lab("kill", leader);
      await expectDesired(witness, "ledger", wanted);
      await fleet.untilExactly(witness, "ledger", wanted);
      await fleet.lab("start", leader);
      await fleet.untilAllAlive();
    }
  });

  const ledger = { namespace: "default", name: "ledger" };

  /** Retries a write, because the fleet may reject it with a clear error during an election. */
  const retryWrite = (write: () => Promise<WriteResponse>): Promise<WriteResponse> =>
    waitFor("a write is acknowledged", () => write().catch(retried));

  /** Starts an agent once the killed agent's processes have exited. */
  async function startAgent(machine: string): Promise<void> {
    await waitFor(`the agent of ${machine} is gone`, () => fleet.agentPids(machine).length === 0);
    await fleet.lab("start-agent", machine);
  }

  const leaderOf = (name: string): Promise<string> => fleet.leader("n1", name);

  /** Checks the leader's own view, as soon as there is a leader again. */
  async function expectDesired(machine: string, name: string, wanted: number): Promise<void> {
    const view = await waitFor(`${machine} finds ${name}`, () => fleet.inspect(machine, name).catch(retried));
    expect(view.desired).toBe(wanted);
  }

  const runningBut = (machine: string): readonly Container[] =>
    fleet.containers("web").filter((one) => one.machine !== machine);
  const namesOf = (containers: readonly Container[]): readonly string[] =>
    containers.map(({ container }) => container).sort();

  // Each round has a new deployment, because a third outage would move a replica off its machine.
  for (let round = 1; round <= rounds(1, 3); round++)
    test(`a partitioned machine's replicas are rescheduled, and the duplicates are removed after it heals (round ${round})`, async () => {
      await run("web", 3);
      const holders = [...new Set(fleet.containers("web").map((one) => one.machine))];
      const victim = anyOf(holders);
      const witness = anyOf(other(victim));
      const kept = fleet.containers("web").filter((one) => one.machine === victim);
      const cutAt = performance.now();
      await fleet.lab("cut", victim);
      await waitFor("three replicas run on the other machines", async () => {
        const there = fleet.containers("web").filter((one) => one.machine !== victim);
        return there.length === 3 || notYet(`${there.length} run there`);
      });
      const movedMs = Math.round(performance.now() - cutAt);
      // An isolated node keeps running the replicas that it promised.
      expect(fleet.containers("web").filter((one) => one.machine === victim)).toEqual(kept);
      await waitFor(`${victim} declares the others dead`, async () => {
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
      await fleet.untilAllAlive();
      // The victim's replicas have no probes, so they displace replacements that have only just started.
      const running = namesOf(fleet.containers("web"));
      const stayed = kept
        .filter(({ container }) => running.includes(container))
        .map(({ replica }) => replica);
      if (stayed.length > 0)
        expect(await fleet.text(witness, "events", "web")).toMatch(/cancelled .*(older|original) replica/);
      // The victim's view of the others as dead must not affect nodes that stayed connected.
      expect(namesOf(runningBut(victim))).toEqual(
        namesOf(others.filter(({ replica }) => !stayed.includes(replica))),
      );
    });

  test("a deployment stays deleted when a dead machine returns", async () => {
    await run("gone", 3);
    const leader = await leaderOf("gone");
    for (const victim of isLong ? [anyOf(other(leader)), leader] : [leader]) {
      if (fleet.containers("gone").length === 0) await run("gone", 3);
      const witness = anyOf(other(victim));
      await fleet.lab("kill", victim);
      await fleet.untilDead(witness, victim);
      await waitFor("the deployment is deleted", async () => {
        const said = await fleet.on(witness, "delete", "gone", "--yes");
        // An earlier attempt that timed out may have taken effect.
        return said.code === 0 || /there is no deployment/.test(said.errors) || notYet(said.errors);
      });
      await waitFor(
        "nothing runs",
        async () => fleet.containers("gone").length === 0 || notYet("something runs"),
      );
      await fleet.lab("start", victim);
      await fleet.untilAllAlive();
      await waitFor("nothing remains of the deployment", async () => {
        const live = fleet.containers("gone").length;
        if (live > 0) return notYet(`${live} containers run`);
        for (const machine of fleet.machines) {
          const { promises } = await fleet.client(machine).promises("node");
          if (promises.length > 0) return notYet(`${machine} holds ${JSON.stringify(promises)}`);
          const listed = await fleet.client(machine).deployments("default");
          if (listed.length > 0) return notYet(`${machine} lists ${JSON.stringify(listed)}`);
        }
        return true;
      });
    }
  });

  test("everything runs again after all machines lose power at once", async () => {
    await run("web", 3);
    const missing = fleet.containers("web").at(-1)?.machine ?? "";
    const others = other(missing);
    const [witness = ""] = others;
    await Promise.all(fleet.machines.map((machine) => fleet.lab("kill", machine)));
    expect(fleet.containers("web")).toEqual([]);
    await Promise.all(others.map((machine) => fleet.lab("start", machine)));
    await waitFor("the others report the powered-off machine and its replica as lost", async () => {
      const one = (await fleet.nodes(witness)).find(({ name }) => name === missing);
      const { running } = await fleet.inspect(witness, "web");
      return (
        (one?.status === "dead" && running < 3) || notYet(`${missing} is ${one?.status}, ${running} run`)
      );
    });
    await fleet.lab("start", missing);
    await fleet.untilAllAlive();
    await fleet.untilExactly("n1", "web", 3);
  });

  test("a reboot uses up no try of a job that has not started", async () => {
    const image = `${registryHost}/late:1`;
    const job = { tries: 1, waitForImage: true };
    const manifest = { name: "late", image, command: ["sh", "-c", "true"], job, place: { on: ["node=n3"] } };
    await fleet.withInput("n1", JSON.stringify(manifest), "apply", "-f", "-");
    const phases = async () => (await fleet.inspect("n1", "late")).replicas.map(({ phase }) => phase);
    await waitFor(
      "the try waits for its image",
      async () => (await phases()).includes("backoff") || notYet("no failed pull"),
    );
    expect(await fleet.on("n3", "down", "--halt")).toMatchObject({ code: 0 });
    await waitFor(
      "n3 has given the try back",
      async () => (await phases()).length === 0 || notYet("a replica"),
    );
    await fleet.lab("kill", "n3");
    await fleet.inSwitch(
      ...["skopeo", "copy", "--src-tls-verify=false", "--dest-tls-verify=false"],
      `docker://${fleet.image}`,
      `docker://${image}`,
    );
    await fleet.lab("start", "n3");
    await waitFor("the run has ended", async () => {
      const { last } = (await fleet.inspect("n1", "late")).job ?? {};
      return last !== undefined || notYet("no finished run");
    });
    expect((await fleet.inspect("n1", "late")).job?.last).toMatchObject({ result: "ok", tries: 1 });
  });
});
