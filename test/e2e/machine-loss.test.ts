/** Tests of jobs, one-off runs, log streams and held updates when their machine or agent is lost. */
import { afterAll, afterEach, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import type { Run } from "../../src/model/jobs/job.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools } from "./binary.ts";
import { Fleet } from "./fleet.ts";
import { InterruptedWrite } from "../../src/client/failures.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

describe.skipIf(missing.length > 0)("the loss of a machine", () => {
  let fleet: Fleet;
  beforeAll(async () => {
    fleet = await Fleet.up("loss", 3);
  });
  afterEach(async () => fleet.reset());
  afterAll(async () => fleet?.down());

  async function apply(name: string, fields: object): Promise<void> {
    const manifest = JSON.stringify({ name, stopTimeout: "1s", ...fields });
    const { code, errors } = await fleet.withInput("n1", manifest, "apply", "-f", "-", "--wait");
    expect(code, errors).toBe(0);
  }

  test("a job run with one try is reported as lost, and the tail of an earlier run's output is kept", async () => {
    const command = ["sh", "-c", "echo run $MUSTER_RUN; [ $MUSTER_RUN = 1 ] || sleep 1000"];
    await apply("far", { image: fleet.image, job: { tries: 1 }, command, place: { on: ["node=n3"] } });
    await fleet.text("n1", "runs", "begin", "far");
    await waitFor("run 2 writes", async () => {
      const { out } = await fleet.on("n1", "logs", "far");
      return out.includes("run 2") || notYet(out);
    });
    await fleet.lab("kill", "n3");
    await waitFor("run 2 waits", async () => {
      const { out } = await fleet.on("n1", "runs", "far");
      return out.includes("for n3, which may still run it") || notYet(out);
    });
    await fleet.text("n1", "recover", "--lost-are-off");
    await waitFor("run 2 is lost", async () => {
      const { runs } = await fleet.client("n1").runs({ namespace: "default", name: "far" });
      return runs.some((run) => run.number === 2 && run.result === "lost") || notYet(JSON.stringify(runs));
    });
    expect(await fleet.on("n1", "logs", "far", "--run", "1")).toMatchObject({
      out: "far/0 | run 1\n",
      errors: expect.stringContaining("no response from n3"),
    });
  });

  test("a one-off run fails with 125, and names the machine", async () => {
    const flags = ["--rm", "--constraint", "node=n2", "--name", "halfway"];
    const child = fleet.start("n1", "run", ...flags, fleet.image, "sh", "-c", "echo up; sleep 999");
    await child.stdout.getReader().read();
    await fleet.lab("kill", "n2");
    await fleet.text("n1", "recover", "--lost-are-off");
    expect(await child.exited).toBe(125);
    expect(await new Response(child.stderr).text()).toContain("n2 was lost while it ran default/halfway");
    expect(fleet.containers("halfway")).toEqual([]);
  });

  test("following logs survives an agent restart and a failover, without duplicate or missing lines", async () => {
    await apply("count", {
      image: fleet.image,
      entrypoint: ["/bin/sh"],
      command: ["-c", "i=0; while :; do i=$((i+1)); echo run $HOSTNAME $i; sleep 0.05; done"],
    });
    const [{ nodeName: holder = "" } = {}] = (await fleet.inspect("n1", "count")).replicas;
    const watcher = holder === "n1" ? "n2" : "n1";
    const child = fleet.start(watcher, "logs", "-f", "count/0");
    const lines: string[] = [];
    const reading = (async () => {
      let rest = "";
      for await (const chunk of child.stdout) {
        const parts = (rest + Buffer.from(chunk).toString()).split("\n");
        rest = parts.pop() ?? "";
        lines.push(...parts);
      }
    })();
    const more = async (what: string): Promise<void> => {
      const from = lines.length;
      await waitFor(what, async () => lines.length > from + 20 || notYet(`${lines.length} lines`));
    };
    await more("lines of the first run");
    await fleet.lab("kill-agent", holder);
    await fleet.lab("start-agent", holder);
    await more("lines after the agent's end");
    const first = [...lines];
    expect(first).toEqual(first.map((_line, at) => `run count-0 ${at + 1}`));
    await fleet.lab("kill", holder);
    await waitFor("a second run", async () => lines.lastIndexOf("run count-0 1") > 0);
    await more("lines of the next node");
    const second = lines.slice(lines.lastIndexOf("run count-0 1"));
    expect(second).toEqual(second.map((_line, at) => `run count-0 ${at + 1}`));
    child.kill("SIGINT");
    await reading;
    expect(await child.exited).toBe(0);
    await fleet.lab("start", holder);
    await fleet.untilAllAlive();
    await waitFor("--since prints only recent lines", async () => {
      const sinceMs = Date.now() - 1_000;
      const recent = await fleet.text(watcher, "logs", "count/0", "--since", "1s", "-t");
      if (recent === "") return notYet("no line is that recent");
      expect(Date.parse(recent.split(" ")[0] ?? "")).toBeGreaterThanOrEqual(sinceMs);
      return true;
    });
    expect((await fleet.text(watcher, "logs", "count/0", "--tail", "3")).trim().split("\n").length).toBe(3);
  });

  test("a paused agent drops a restore that has failed, and a change whose client has left", async () => {
    const { snapshots } = fleet.client("n1");
    const dataOf = (name: string) => ({ namespace: "default", name });
    const take = async (name: string) => {
      const begun = await snapshots.take({ of: dataOf(name) });
      await waitFor(
        `a snapshot of ${name}`,
        async () => (await snapshots.operation(begun)).stage === "done" || notYet("running"),
      );
      return begun;
    };
    for (const [name, node] of [
      ["source", "n1"],
      ["target", "n2"],
    ] as const)
      await apply(name, { image: fleet.image, mounts: ["data:/data"], place: { on: [`node=${node}`] } });
    const snapshot = await take("source");
    // This gives n1 a recent reading of n2's clock. Without one, n1 would not send the restore at all.
    await take("target");
    const pids = fleet.agentPids("n2");
    for (const pid of pids) process.kill(pid, "SIGSTOP");
    const [restore, cordon] = await Promise.allSettled([
      snapshots.restore({ snapshot, into: dataOf("target"), replace: true }),
      fleet.client("n2").withTimeout(500).setAvailability("n3", "cordoned"),
    ]);
    for (const pid of pids) process.kill(pid, "SIGCONT");
    await fleet.untilAllAlive();
    await waitFor(
      "n2 lists its operations",
      async () => (await snapshots.list({})).unreachable.length === 0 || notYet("no response"),
    );
    const { operations } = await snapshots.list({});
    expect(operations.map(({ kind }) => kind)).not.toContain("restore");
    expect(JSON.stringify(await fleet.nodes("n3"))).not.toContain("cordoned");
    expect(restore).toMatchObject({ reason: { problem: { isOutcomeUnknown: true } } });
    expect(cordon).toMatchObject({ reason: expect.any(InterruptedWrite) });
  });

  test("a host process runs without an image, and outlives its agent", async () => {
    await apply("tool", {
      image: "none",
      runtime: "process",
      replicas: 2,
      user: "daemon",
      command: ["/bin/sh", "-c", "echo I am $(id -un); exec sleep 100000"],
    });
    await waitFor("both replicas have logged their user", async () => {
      const logs = await fleet.text("n1", "logs", "tool");
      return logs.match(/I am daemon/g)?.length === 2 || notYet(logs);
    });
    const before = fleet.containers("tool");
    expect(before.length).toBe(2);
    expect((await fleet.text("n1", "exec", "tool/1", "--", "id", "-un")).trim()).toBe("daemon");
    for (const { machine } of before) {
      await fleet.lab("kill-agent", machine);
      await fleet.lab("start-agent", machine);
    }
    await fleet.untilExactly("n1", "tool", 2);
    expect(fleet.containers("tool")).toEqual(before);
    const refused = await fleet.on("n1", "cp", "tool/0:/etc/passwd", fleet.directory);
    expect(refused.errors).toContain("does not support copying files");
  });

  test("a held update continues when its apply is killed and its leader's machine dies", async () => {
    const file = join(fleet.directory, "held.yaml");
    const write = (release: number, wait: string): Promise<number> => {
      const shared = { image: fleet.image, env: { RELEASE: `${release}` } };
      const declarations = [
        { name: "web", ...shared, after: { migrate: "ended" } },
        { name: "migrate", ...shared, job: {}, command: ["sh", "-c", wait] },
      ];
      return Bun.write(file, declarations.map((one) => JSON.stringify(one)).join("\n---\n"));
    };
    await write(1, "exit 0");
    await fleet.text("n2", "apply", "-f", file, "--wait");
    const before = await fleet.inspect("n1", "web");

    await write(2, "until [ -e /go ]; do sleep 0.2; done");
    const killed = fleet.start("n2", "apply", "-f", file, "--wait");
    await waitFor("the update is held", async () => {
      return (await fleet.inspect("n1", "web")).heldUpdate !== undefined;
    });
    killed.kill("SIGKILL");
    await killed.exited;
    // The next apply replaces the killed one, and starts no second run.
    await fleet.text("n2", "apply", "-f", file);

    const leader = await fleet.leader("n1", "web");
    const other = leader === "n1" ? "n2" : "n1";
    await fleet.lab("kill", leader);
    // The machine may have had the migration's attempt.
    await fleet.text(other, "recover", "--lost-are-off");
    await waitFor("a successor holds the update", async () => {
      const { freshness, heldUpdate, templateHash } = await fleet.inspect(other, "web");
      expect(templateHash).toBe(before.templateHash);
      return (freshness.source === "steward" && heldUpdate !== undefined) || notYet(freshness.source);
    });
    await waitFor("the update has happened", async () => {
      const { templateHash, replicas } = await fleet.inspect(other, "web");
      if (templateHash === before.templateHash) {
        // The exit code is ignored: the migration may finish first, which kills this command.
        const { errors } = await fleet.on(other, "exec", "migrate", "--", "sh", "-c", ": > /go");
        return notYet(`the version before is wanted; ${errors}`);
      }
      return replicas.some((one) => one.templateHash === templateHash && one.ready) || notYet("not ready");
    });
    const { runs } = await fleet.json<{ runs: Run[] }>(other, "runs", "migrate");
    expect(runs.map(({ result }) => result)).toEqual(["ok", "ok"]);
  });
});
