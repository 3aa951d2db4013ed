/** The calculations, plan and tables of bench/peers.ts. */
import { expect, test } from "bun:test";
import { completeSince, residentMiB } from "../bench/peers/figures.ts";
import { plan, scenarios, subjects } from "../bench/peers/plan.ts";
import { formatReport, type Sample } from "../bench/peers/report.ts";

const services = ["a", "b"].map((name) => ({ name, replicas: 2, args: [name] }));
const replicas = (args: string, ...times: number[]) =>
  times.map((startedAt) => ({ pid: 1, machine: 1, args, startedAt }));
const samples = (subject: Sample["subject"], row: Sample["row"], values: Sample["value"][], run = "first") =>
  values.map((value): Sample => ({ run, subject, row, value, services: 100, otherCpu: 0.02 }));

test("services are complete at the start of the last replica that they need", () => {
  expect(completeSince(services, [...replicas("a", 30, 1, 4), ...replicas("b", 10, 2)])).toBe(10);
});

test("an extra replica of one service does not replace a missing replica of another", () => {
  expect(completeSince(services, [...replicas("a", 1, 2, 3), ...replicas("b", 1)])).toBe(Infinity);
});

test("memory counts the mapped files of each program once", () => {
  const shim = { program: "shim", anonymousKiB: 1024, fileKiB: 10_240 };
  expect(residentMiB([shim, shim, { ...shim, program: "daemon" }])).toBe(23);
});

test("clusters overlap only in the first phase, and Muster runs only in the last", () => {
  const phases = plan(subjects, scenarios).map(([, rounds]) => rounds);
  expect(phases.map((rounds) => rounds.some(({ overlaps }) => overlaps))).toEqual([true, false, false]);
  expect(phases.map((rounds) => rounds.some(({ subject }) => subject === "muster"))).toEqual([
    false,
    false,
    true,
  ]);
});

test("a plan has only the chosen subjects and scenarios", () => {
  const round = { subject: "nomad", scenarios: ["start"], overlaps: false } as const;
  expect(plan(["nomad"], ["start"])).toEqual([["other orchestrators", [round]]]);
});

test("a plan alternates between Muster and its baseline, for three samples of each", () => {
  const rounds = plan(["muster", "muster-baseline"], ["busy-failover"]).flatMap(([, all]) => all);
  expect(rounds.map(({ subject }) => subject).join(" ")).toBe(
    Array(3).fill("muster muster-baseline").join(" "),
  );
});

test("a plan omits skipped measurements, and rounds beyond the limit", () => {
  const limits = { roundsMax: 2, skipped: ["kubernetes-tuned:busy-failover"] };
  const rounds = plan(["kubernetes-tuned"], ["follower", "busy-failover"], limits).flatMap(([, all]) => all);
  expect(rounds.map((round) => round.scenarios)).toEqual([["follower"], ["follower"]]);
});

test("the tables show medians, tuned figures, ratios and missing figures", () => {
  const report = formatReport([
    ...samples("muster", "busy-failover", [2, 9, 1]),
    ...samples("swarm", "busy-failover", [304.4]),
    ...samples("swarm-tuned", "busy-failover", [3.52]),
    ...samples("kubernetes-tuned", "busy-failover", [20]),
    ...samples("nomad-tuned", "majority", [null]),
  ]);
  expect(report).toContain(
    "| 100 services: failover | 2.0 s | 304 s (tuned: 3.5 s) | not measured | tuned: 20 s |",
  );
  expect(report).toContain("| majority loss | not measured | not measured | waits | not measured |");
  expect(report).toContain("| swarm-tuned | 3.52 s | 1.76 | 3.52 |  | 2% |");
});

test("a later run replaces only the figures that it measured", () => {
  const report = formatReport([
    ...samples("muster", "start", [9, 9]),
    ...samples("swarm", "start", [5]),
    ...samples("muster", "start", [1], "second"),
  ]);
  expect(report).toContain("| replica start | 1.0 s | 5.0 s |");
});
