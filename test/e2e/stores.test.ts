/**
 * Tests of a store's values and locks in a lab. Acknowledged writes persist and a lock has one holder,
 * through any partition or failure.
 */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { ProblemError } from "../../src/model/problems/problem.ts";
import { rounds } from "../rounds.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, run } from "./binary.ts";
import { Fleet, retried } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const store = { namespace: "default", name: "tally" };
const textOf = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString();

describe.skipIf(missing.length > 0)("a lab of three", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("stores", 3);
  });
  afterAll(async () => fleet?.down());

  test("muster lock forwards exit codes and signals, and kills its command's leftover processes", async () => {
    const locked = (...words: readonly string[]) => fleet.on("n2", "lock", ...words);
    const left = await locked("a", "--", "sh", "-c", "setsid sleep 60 & echo $! $MUSTER_LOCK_FENCE; exit 7");
    const [pid, fence] = left.out.trim().split(" ").map(Number);
    expect([left.code, existsSync(`/proc/${pid}`)], left.errors).toEqual([7, false]);
    expect((await locked("a", "--", "/absent")).code).toBe(127);
    expect((await locked("a/b/c/d", "--", "true")).code).toBe(2);
    const stale = fleet
      .client("n1")
      .stores.put({ ...store, name: "locks" }, "key", "x", { ifHeld: { lock: "a", fence: fence ?? 0 } });
    expect(await stale.catch((error: unknown) => error)).toMatchObject({ problem: { code: "changed" } });

    const script = "trap 'exit 9' HUP; echo held; sleep 60 & wait";
    const holder = fleet.start("n1", "lock", "default/locks/a", "--", "sh", "-c", script);
    await holder.stdout.getReader().read();
    for (const flag of ["--no-wait", "--timeout=1s"])
      // On a busy machine, the timeout may pass before the agent has named the holder.
      await waitFor(`${flag} names the lock holder`, async () => {
        const { code, errors } = await locked(flag, "locks/a", "--", "true");
        expect(code, errors).toBe(4);
        return errors.includes("held by root") || notYet(errors);
      });
    holder.kill("SIGHUP");
    expect(await holder.exited).toBe(9);
    expect((await locked("--no-wait", "a", "--", "true")).code).toBe(0);
  });

  test("the command inherits ignored signals, open files, input and PATH, and may be a script without #!", async () => {
    const script = join(fleet.directory, "migrate");
    const lines = [
      "kill -HUP 0; kill -INT 0",
      "grep ^SigIgn /proc/self/status",
      'read line; read three <&3; read seven <&7; echo "$line $three $seven $PATH $1"',
      "ls /proc/self/fd | xargs",
    ];
    writeFileSync(script, lines.join("\n"), { mode: 0o755 });
    const caller = `trap '' HUP INT; PATH=/usr/bin:/bin; echo in | "$0" lock inherits -- "$1" '$word' 3<<<three 7<<<seven`;
    const ran = await run(
      ["setsid", "--wait", "bash", "-c", caller, binaryPath, script],
      fleet.environment("n1"),
    );
    // The listing itself has descriptor 4.
    const out = "SigIgn:\t0000000000000003\nin three seven /usr/bin:/bin $word\n0 1 2 3 4 7\n";
    expect([ran.code, ran.out], ran.errors).toEqual([0, out]);
  });

  test("the command is killed when its guard is killed, and when muster lock is suspended", async () => {
    for (const fault of ["guard", "stop"]) {
      const holder = fleet.start(
        "n1",
        "lock",
        fault,
        "--",
        "sh",
        "-c",
        "trap '' TERM; setsid sleep 60 & echo $PPID $!; wait",
      );
      const { value } = await holder.stdout.getReader().read();
      const [guard = NaN, child] = textOf(value).trim().split(" ").map(Number);
      if (fault === "guard") process.kill(guard, "SIGKILL");
      else holder.kill("SIGSTOP");
      try {
        await waitFor("the child is gone", async () => !existsSync(`/proc/${child}`));
      } finally {
        holder.kill("SIGCONT");
      }
      expect(await holder.exited).toBe(fault === "guard" ? 137 : 75);
    }
  });

  test("counters and locks stay consistent through partitions and failures", async () => {
    const beats = join(fleet.directory, "beats");
    // The heartbeat comes from a child in its own session, so the test notices if only the command is killed.
    const beat = 'while :; do echo "$MUSTER_LOCK_FENCE $0" >> "$1"; sleep 0.1; done';
    const command = (machine: string) => ["setsid", "--fork", "--wait", "sh", "-c", beat, machine, beats];
    const written = () => (existsSync(beats) ? readFileSync(beats, "utf8").split("\n").slice(0, -1) : []);
    const holder = (): string => written().at(-1) ?? "";
    const hold = (machine: string) => fleet.start(machine, "lock", "tally/leader", "--", ...command(machine));
    await fleet.client("n1").stores.put(store, "count", Buffer.from("0"), {});
    const holders = new Map(fleet.machines.map((machine) => [machine, hold(machine)]));
    const acknowledged: number[] = [];
    const over = new AbortController();
    const writers = fleet.machines.map(async (machine) => {
      const { stores } = fleet.client(machine);
      const count = async (): Promise<void> => {
        const value = await stores.get(store, "count", {});
        if (value === undefined) return void acknowledged.push(NaN);
        const next = Number(textOf(value.bytes)) + 1;
        await stores.put(store, "count", Buffer.from(`${next}`), { ifVersion: value.version });
        acknowledged.push(next);
      };
      while (!over.signal.aborted) await Promise.all([count().catch(() => {}), Bun.sleep(200)]);
    });
    try {
      await waitFor("the lock has its first holder", async () => holder() !== "");
      for (let round = 0; round < rounds(2, 4); round++) {
        const [before, began] = [holder(), performance.now()];
        const machine = before.split(" ")[1] ?? "";
        const fault = ["cut", "kill", "SIGKILL", "SIGSTOP"][round % 4] ?? "";
        if (fault === "SIGKILL") holders.get(machine)?.kill("SIGKILL");
        else if (fault === "SIGSTOP") for (const pid of fleet.agentPids(machine)) process.kill(pid, fault);
        else await fleet.lab(fault, machine);
        await waitFor("the lock has another holder", async () =>
          holder() === before ? notYet(before) : true,
        );
        console.log(
          `    ${fault} ${machine}: the next holder after ${Math.round(performance.now() - began)} ms`,
        );
        expect(await holders.get(machine)?.exited).toBe(fault === "SIGKILL" ? 137 : 75);
        if (fault === "SIGSTOP") for (const pid of fleet.agentPids(machine)) process.kill(pid, "SIGCONT");
        if (fault === "cut") await fleet.lab("heal");
        if (fault === "kill") await fleet.lab("start", machine);
        await fleet.untilAllAlive();
        holders.set(machine, hold(machine));
      }
    } finally {
      over.abort();
      for (const one of holders.values()) one.kill("SIGTERM");
      await Promise.all([...writers, ...holders.values().map(({ exited }) => exited)]);
    }
    const fences = written().map((line) => Number.parseInt(line, 10));
    expect(fences).toEqual(fences.toSorted((a, b) => a - b));
    const counted = Number(textOf((await fleet.client("n1").stores.get(store, "count", {}))?.bytes));
    console.log(`    ${acknowledged.length} writes acknowledged, ${counted} counted`);
    expect(acknowledged.length).toBeGreaterThan(20);
    expect(new Set(acknowledged).size).toBe(acknowledged.length);
    expect(counted).toBeGreaterThanOrEqual(Math.max(...acknowledged));
  });
});

describe.skipIf(missing.length > 0)("a lab of two", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("stores", 2);
  });
  afterAll(async () => fleet?.down());

  test("when the voter returns with an older database, the store keeps the other machine's later write", async () => {
    const { stores } = fleet.client("n1");
    await stores.put(store, "password", Buffer.from("old"), {});
    const voter = (await stores.list())[0]?.voters[0] ?? "";
    const path = join(fleet.dataDirectory(voter), "muster.db");
    await fleet.lab("kill", voter);
    const saved = [path, `${path}-wal`].map((file) => [file, readFileSync(file)] as const);
    await fleet.lab("start", voter);
    await waitFor("the write", () => stores.put(store, "password", Buffer.from("new"), {}).catch(retried));
    await fleet.lab("kill", voter);
    for (const [file, bytes] of saved) writeFileSync(file, bytes);
    await fleet.lab("start", voter);
    const value = await waitFor("the store", () => stores.get(store, "password", {}).catch(retried));
    expect(textOf(value.bytes)).toBe("new");
    await fleet.untilAllAlive();
  });

  test("when the voter dies, values stay readable and the command suggested by a failed write restores the store", async () => {
    await fleet.client("n1").stores.put(store, "commit", Buffer.from("abc"), {});
    const voter = (await fleet.client("n1").stores.list())[0]?.voters[0] ?? "";
    const other = voter === "n1" ? "n2" : "n1";
    const { stores } = fleet.client(other);
    await fleet.lab("kill", voter);
    await fleet.untilDead(other, voter);
    expect(textOf((await stores.get(store, "commit", { stale: true }))?.bytes)).toBe("abc");
    expect((await fleet.on(other, "store", "get", store.name, "commit")).errors).toContain("add --stale");
    const write = () => stores.put(store, "next", Buffer.from("def"), {});
    const refusal = await write().catch((error: unknown) => error);
    expect(refusal).toMatchObject({ problem: { code: "no-quorum" } });
    const [, advised = ""] =
      /muster (.+)$/.exec(refusal instanceof ProblemError ? (refusal.problem.next ?? "") : "") ?? [];
    await fleet.text(other, ...advised.split(" "));
    await write();
    expect(textOf((await stores.get(store, "commit", {}))?.bytes)).toBe("abc");
  });
});
