/** Loads a history recorded from a real agent, with node names in place of node ids. */
import { expect, test } from "bun:test";
import { readFileSync } from "node:fs";
import { formatOffset, formatElapsed } from "../duration.ts";
import { cpuMsOf } from "../../../test/cpu-time.ts";
import { isLong, seeds } from "../../../test/rounds.ts";
import { historyKinds, type HistoryEvent } from "../../model/cohort/event.ts";
import type { Incident } from "./incident.ts";
import { incidentsOf } from "./incidents.ts";

function transcript(name: string): readonly HistoryEvent[] {
  const text = readFileSync(new URL(`testdata/${name}.jsonl`, import.meta.url), "utf8");
  return text
    .trim()
    .split("\n")
    .map((line): HistoryEvent => JSON.parse(line));
}

const reported = (history: readonly HistoryEvent[]): readonly Incident[] => incidentsOf(history, String);
const lineOf = ({ isBad, headline, tookMs }: Incident): string =>
  `${isBad ? "! " : ""}${headline}${tookMs === undefined ? "" : ` (${formatElapsed(tookMs)})`}`;

test.each([
  [
    "holder-dies-and-returns",
    [
      "n3 died: 1 replica moved to n1 (1.1 s)",
      "n3 is back and has released replica 2",
      "1 replica moved from n1 to n3: n3 has fewer replicas (0.1 s)",
    ],
  ],
  ["steward-dies", ["n1 died: 1 replica moved to n4 (1.1 s)"]],
  ["two-of-five-die", ["n1 and n2 died: 2 replicas moved to n3 and n4 (3.2 s)"]],
  [
    "two-die-and-return",
    [
      "n1 and n2 died: recovered after quorum loss, 2 replicas moved to n3 (6.8 s)",
      "n1 and n2 are back and have released replicas 0 and 1",
    ],
  ],
  [
    "data-away",
    [
      "! n3 died: 1 replica not scheduled",
      "n3 is back and has resumed replica 1 (0.4 s)",
      "! n2 died: 1 replica not scheduled",
    ],
  ],
  ["update", ["updated: version 2 (web) is running (10 s)"]],
  [
    "failed-update",
    [
      "! version 2 (job) failed, rolling back to version 1 (web): default/web/3 exited 4 times, most recently with code 3",
    ],
  ],
  ["scale", ["scaled: 2 -> 4 replicas (0.1 s)", "scaled: 4 -> 1 replica"]],
])("%s", (name, lines) => {
  const [founding, ...rest] = reported(transcript(name));
  expect(founding?.headline).toStartWith("declared: created with");
  expect(rest.map(lineOf)).toEqual(lines);
});

test("the steps and lanes of a failover are timed from the last contact with the node", () => {
  const death = reported(transcript("steward-dies")).at(-1);
  expect(death?.steps.map(({ afterMs, words }) => `${formatOffset(afterMs)} ${words}`)).toEqual([
    "+0.00 last contact with n1",
    "+1.05 n4 was elected leader",
    "+1.05 replica 0 on n1 is lost: n1 is dead",
    "+1.05 replica 0 is assigned to n4: best of 3 offers from 3 queried nodes",
    "+1.05 n4 accepted replica 0",
    "+1.10 replica 0 runs on n4",
    "+1.23 n3 became a voter",
    "+1.23 n1 is no longer a voter",
  ]);
  expect(
    death?.lanes.flatMap(({ stretches }) => stretches.map(({ words, fromMs }) => [words, fromMs])),
  ).toEqual([
    ["lost with n1", 0],
    ["assigned to n4", 1051],
    ["runs on n4", 1099],
  ]);
});

test("a death is recognized in a history that an earlier release wrote", () => {
  const history = transcript("steward-dies").map(({ heardMs: _heardMs, ...event }) => event);
  expect(reported(history).map(lineOf).at(-1)).toBe("n1 died: 1 replica moved to n4 (0.1 s)");
});

/** Returns the history with the last event of this kind, and all later events, delayed by `ms`. */
function delayed(history: readonly HistoryEvent[], kind: string, ms: number): readonly HistoryEvent[] {
  const from = history.findLastIndex((event) => event.kind === kind);
  return history.map((event, at) => (at < from ? event : { ...event, atMs: event.atMs + ms }));
}

test.each([
  ["an election long before the death is detected", "broken", 3_000, "4.1 s"],
  ["a wait for a lease to expire", "awarded", 13_000, "14 s"],
  ["a slow pull", "running", 60_000, "61 s"],
])("%s stays in the incident of the death", (_what, kind, ms, elapsed) => {
  const [, ...rest] = reported(delayed(transcript("steward-dies"), kind, ms));
  expect(rest.map(lineOf)).toEqual([`n1 died: 1 replica moved to n4 (${elapsed})`]);
});

test("an incident keeps its key while it grows, and its headline shows the progress", () => {
  const history = transcript("steward-dies");
  const from = history.findLastIndex(({ kind }) => kind === "steward");
  const growing = [1, 2, 3, 5].flatMap((count) => reported(history.slice(0, from + count)).slice(-1));
  expect(growing.map(lineOf)).toEqual([
    "n4 is the new leader",
    "! n1 died: 1 replica lost",
    "n1 died: 1 replica starting on n4",
    "n1 died: 1 replica moved to n4 (1.1 s)",
  ]);
  expect(new Set(growing.map(({ key }) => key)).size).toBe(1);
});

test("a crash loop is one incident, even if the process runs for minutes between crashes", () => {
  const history = transcript("crash-loop");
  const [loop, ...rest] = reported(history);
  expect([loop?.headline, loop?.steps.length, rest]).toEqual([
    "replicas 0 and 1 exited with 3 (20 times)",
    12,
    [],
  ]);
  const ends = history.filter(({ kind, replica }) => kind === "backoff" && replica === 0);
  const slow = ends.map((event, at) => ({ ...event, atMs: at * 600_000 }));
  expect(reported(slow).map(lineOf)).toEqual(["! replica 0 exited with 3 (9 times)"]);
});

test("an exit is counted once, although the following start and run repeat it", () => {
  const history = transcript("crash-loop-of-containers");
  const restarts = history.filter(({ cause }) => cause.startsWith("restart ")).length;
  expect(reported(history).map(lineOf)).toEqual([`! replica 0 exited with 3 (${restarts + 1} times)`]);
});

function anyHistory(seed: number, length: number, gaps: readonly number[]): readonly HistoryEvent[] {
  let state = seed;
  const below = (bound: number): number => (state = (state * 48_271) % 2_147_483_647) % bound;
  const kinds = [...historyKinds, "of-a-newer-release", "constructor", "\u001b[2J"];
  const causes = [
    "",
    "reported",
    "node n1 is dead",
    "restart 1: exited with 1",
    "3 replicas of web",
    "a\n\u202e\u001b]0;b\u0007",
  ];
  let atMs = 1e12;
  return Array.from({ length }, (_, index) => {
    atMs += gaps[below(gaps.length)] ?? 0;
    return {
      ...({ deployment: "default/web", index: below(2) * index, epoch: 1, atMs, actor: "user" } as const),
      kind: kinds[below(kinds.length)] ?? "",
      cause: causes[below(causes.length)] ?? "",
      ...(below(5) === 0 ? {} : { node: `n${below(4)}` }),
      ...(below(5) === 0 ? {} : { replica: below(1 + Math.floor(length / 50)), promise: `p${below(9)}` }),
      ...(below(9) === 0 ? { heardMs: atMs + 2_000 - below(20_000) } : {}),
    };
  });
}

test.each(seeds(20, 2_000))(
  "seed %d: random events with jumping clocks give ordered steps without control characters",
  (seed) => {
    const incidents = reported(
      anyHistory(seed, 200, [0, 0, 5, 40, 900, 1_500, 9_000, -700, -3_600_000, 3_600_000]),
    );
    expect(new Set(incidents.map(({ key }) => key)).size).toBe(incidents.length);
    const isRising = (times: readonly number[]): boolean =>
      times.every((ms, at) => ms >= (times[at - 1] ?? 0));
    const wrong = incidents.filter(({ headline, steps, lanes, spanMs, tookMs = 0 }) => {
      const words = [
        headline,
        ...[...steps, ...lanes.flatMap(({ stretches }) => stretches)].map((one) => one.words),
      ];
      return (
        steps.length === 0 ||
        words.some((one) => /[\p{Cc}\p{Bidi_Control}]|undefined|NaN/u.test(one)) ||
        !isRising([...steps.map(({ afterMs }) => afterMs), spanMs]) ||
        !isRising([tookMs, spanMs]) ||
        !lanes.every(({ stretches }) =>
          isRising([...stretches.flatMap((one) => [one.fromMs, one.untilMs]), spanMs]),
        )
      );
    });
    expect(wrong).toEqual([]);
  },
);

test.if(isLong).each([
  ["one incident", [1]],
  ["many incidents", [1, 1, 9_000]],
])("the cost of %s is linear in the events", (_what, gaps) => {
  const costOf = (length: number): number => {
    const history = anyHistory(1, length, gaps);
    return cpuMsOf(() => reported(history));
  };
  // With 16 times the events, a quadratic algorithm would take 256 times as long.
  expect(costOf(32_000) / Math.max(5, costOf(2_000))).toBeLessThan(80);
});
