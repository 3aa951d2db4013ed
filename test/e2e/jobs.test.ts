/** Tests of jobs through the compiled binary: runs, tries, schedules and output. */
import { afterAll, beforeAll, describe, expect, test } from "bun:test";
import { join } from "node:path";
import type { RunsView, RunView } from "../../src/model/jobs/job.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { missingTools, type Ran } from "./binary.ts";
import { Fleet } from "./fleet.ts";

const missing = missingTools();
if (missing.length > 0) console.log(`skipped, not on this machine: ${missing.join(", ")}`);

const overlaps = ["skip", "wait", "replace"] as const;

describe.skipIf(missing.length > 0)("jobs", () => {
  let fleet: Fleet;
  const muster = (...words: readonly string[]): Promise<Ran> => fleet.on("n1", ...words);
  /** Declares a job. Without a script, it runs until stopped. */
  const declare = (name: string, job: object, script?: string, more: object = {}, ...flags: string[]) => {
    const command = script === undefined ? {} : { command: ["sh", "-c", script] };
    const manifest = JSON.stringify({ name, image: fleet.image, job, ...command, ...more });
    return fleet.withInput("n1", manifest, "apply", "-f", "-", ...flags);
  };
  const runsOf = async (name: string): Promise<readonly RunView[]> =>
    (await fleet.json<RunsView>("n1", "runs", name)).runs.toReversed();
  const untilRun = (name: string, number: number, result: string) =>
    waitFor(`run ${number} of ${name} is ${result}`, async () => {
      const { runs } = await fleet.client("n1").runs({ namespace: "jobs", name });
      return (
        runs.some((run) => run.number === number && run.result === result) || notYet(JSON.stringify(runs))
      );
    });

  /** Polls, because `muster logs` omits the tries of a machine that responds late. */
  const untilLogs = (name: string, isWanted: (out: string) => boolean) =>
    waitFor(`the output of ${name} is complete`, async () => {
      const { out, errors } = await muster("logs", name);
      return isWanted(out) || notYet(out + errors);
    });

  // Jobs that wait for the clock are declared first and checked last, so that their wait overlaps the other
  // tests.
  beforeAll(async () => {
    fleet = await Fleet.shared("jobs");
    const schedule = "* * * * *";
    const declared = await Promise.all([
      declare("minutely", { schedule, timeZone: "Asia/Kolkata" }, "echo due $MUSTER_DUE"),
      declare("retry", { tries: 2 }, "echo try $MUSTER_TRY; [ $MUSTER_TRY = 2 ]"),
      ...overlaps.map(async (overlap) => {
        const ran = await declare(overlap, { schedule, overlap }, undefined, {}, "--wait");
        // This is rejected if a scheduled run started first, which works just as well.
        await muster("runs", "begin", overlap);
        return ran;
      }),
    ]);
    for (const { code, errors } of declared) expect(code, errors).toBe(0);
  });
  afterAll(async () => fleet?.down());

  test("a job runs once for each template, and the output of earlier runs stays", async () => {
    const apply = (script: string) => declare("once", { tries: 1 }, script, {}, "--wait");
    expect(await apply("echo first")).toMatchObject({ code: 0, out: "jobs/once: job completed\n" });
    expect((await apply("echo first")).out).toContain("unchanged");
    const failed = await apply("echo second; exit 7");
    expect([failed.code, failed.errors]).toEqual([
      1,
      expect.stringMatching(/second[^]*run 2 failed: exited with 7/),
    ]);
    expect((await runsOf("once")).map(({ result }) => result)).toEqual(["ok", "failed"]);
    expect((await muster("logs", "once", "--run", "1")).out).toBe("once/0 | first\n");
    expect((await muster("ps")).out).toContain("run 2 failed: exited with 7");
    expect((await muster("events", "once")).out).toContain("run 2 failed: exited with 7");
  });

  test("the metrics used by the alert report when runs ended", async () => {
    const unix = join(fleet.dataDirectory(await fleet.leader("n1", "once")), "muster.sock");
    const text = await (await fetch("http://muster/metrics", { unix })).text();
    const told = ["success", "failure"].map((end) => {
      const sample = `muster_job_last_${end}_timestamp_seconds{namespace="jobs",deployment="once"} `;
      return Number(text.split(sample)[1]?.split("\n")[0]);
    });
    expect(told).toEqual((await runsOf("once")).map(({ endedMs = 0 }) => endedMs / 1_000));
  });

  test("undo rolls back to the last template that did not fail", async () => {
    expect(await declare("once", { tries: 1 }, "exit 8", {}, "--wait")).toMatchObject({ code: 1 });
    expect(await muster("rollout", "undo", "once", "--wait")).toMatchObject({ code: 0 });
    expect((await muster("logs", "once", "--run", "4")).out).toBe("once/0 | first\n");
  });

  test("each completion runs once", async () => {
    const job = { completions: 5, parallel: 2 };
    expect(await declare("many", job, "echo piece $MUSTER_COMPLETION", {}, "--wait")).toMatchObject({
      code: 0,
    });
    await untilLogs("many", (out) => out.match(/(?<=piece )\d/g)?.join("") === "01234");
    expect((await muster("logs", "many/3")).errors).toContain("no output from replica 3");
  });

  test("a try is stopped at its time limit, and a failed try is retried", async () => {
    const slow = await declare("slow", { tries: 1, timeLimit: "1s" }, undefined, {}, "--wait");
    expect([slow.code, slow.errors]).toEqual([1, expect.stringContaining("reached its time limit")]);
    await untilRun("retry", 1, "ok");
    await untilLogs("retry", (out) => out === "retry/0 | try 1\nretry/0 | try 2\n");
  });

  test("the schedule starts a run, which is shown in the job's time zone", async () => {
    await untilRun("minutely", 1, "ok");
    const dueMs = (await runsOf("minutely"))[0]?.dueMs ?? NaN;
    expect(dueMs % 60_000).toBe(0);
    expect((await muster("logs", "minutely", "--run", "1")).out).toBe(`minutely/0 | due ${dueMs / 1_000}\n`);
    const inKolkata = new Date(dueMs + 5.5 * 3_600_000).toISOString().slice(11, 16);
    expect((await muster("runs", "minutely")).out).toMatch(new RegExp(`^1 .* ${inKolkata} `, "m"));
  });

  test("an overlapping run is skipped, queued or replaces the active run, and stop ends both run and schedule", async () => {
    await untilRun("skip", 2, "skipped");
    await untilRun("replace", 1, "ended");
    await waitFor("a run waits", async () => {
      const runs = await runsOf("wait");
      // The waiting run is not always the last: each further due time is listed after it as skipped.
      return runs.some(({ result }) => result === "waiting") || notYet(JSON.stringify(runs));
    });
    expect(await muster("runs", "end", "wait", "--wait")).toMatchObject({ code: 0 });
    expect((await runsOf("wait")).map(({ result }) => result)).toContain("working");
    for (const name of overlaps) {
      expect(await muster("stop", name, "--wait")).toMatchObject({ code: 0 });
      expect(await fleet.json<RunsView>("n1", "runs", name)).not.toHaveProperty("nextDueMs");
      expect(fleet.containers(name)).toEqual([]);
    }
  });
});
