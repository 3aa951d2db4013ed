import { describe, expect, test } from "bun:test";
import type { HistoryEvent, HistoryKind } from "../../model/cohort/event.ts";
import type { StatusUpdate } from "../../model/watch/status-update.ts";
import type { WatchLine } from "../../model/watch/stream.ts";
import { advanced, bookmarkText, excerptOf, parseBookmark, type KeptHistory } from "./bookmark.ts";
import { WatchMachine } from "./machine.ts";
import {
  watchTimes,
  type DirectoryLookup,
  type HistoryRead,
  type WatchInput,
  type WatchSubscription,
} from "./protocol.ts";

const name = "shop/web";
const id = "0".repeat(32);
const [a, b] = ["aaaaaaaa", "bbbbbbbb"];

type Given = Partial<StatusUpdate> & { readonly lineage?: string; readonly status?: "deleted" };

function statusUpdate({ lineage = a, status, ...given }: Given = {}): StatusUpdate {
  const counts = {
    running: 0,
    desired: 0,
    replicas: [],
    unplaced: [],
    images: [],
    ports: [],
    labels: {},
    outline: { images: [], dataVolumes: [], canOverlap: true },
  };
  return {
    ...{ group: `${id}.1.${lineage}`, epoch: 1, firstEpoch: 1, index: 5, historyCount: 0 },
    ...{ isSteward: status === undefined, digest: `d${given.index ?? 5}` },
    is: { id, namespace: "shop", name: "web", templateHash: "", status: status ?? "active", ...counts },
    ...given,
  };
}

function record(lineage: string, firstEpoch: number, isDeleted: boolean, isMajority = true): DirectoryLookup {
  return { record: { lineage, firstEpoch, epoch: firstEpoch, isDeleted }, isMajority };
}

const unknown: DirectoryLookup = { record: undefined, isMajority: true };

/**
 * A watch machine with one reader, a directory that responds immediately, and members that serve the
 * histories.
 */
class Harness {
  readonly #machine = new WatchMachine(0);
  #now = 0;
  #lines: WatchLine[] = [];
  isSlow = false;
  finding: DirectoryLookup = { record: undefined, isMajority: false };
  readonly histories = new Map<string, KeptHistory>();
  readonly reads: HistoryRead[] = [];
  readonly asked: string[] = [];

  constructor(wish: Partial<WatchSubscription> = {}) {
    const usual = { kinds: ["deployment"], namespaces: undefined, have: {}, tail: undefined } as const;
    this.feed({ kind: "open", reader: 1, wish: { ...usual, ...wish } });
    this.feed({ kind: "census", names: [] });
    this.feed({ kind: "ready", reader: 1 });
  }

  feed(input: WatchInput): void {
    for (const effect of this.#machine.step(input, this.#now)) {
      if (effect.kind === "ask") {
        this.asked.push(effect.name);
        const finding = effect.name === name ? this.finding : unknown;
        this.feed({ kind: "found", name: effect.name, finding });
      }
      if (effect.kind === "read") this.#read(effect.read);
      if (effect.kind !== "tell") continue;
      this.#lines.push(...effect.lines.filter((line) => !("beat" in line)));
      if (!this.isSlow) this.feed({ kind: "ready", reader: 1 });
    }
  }

  tell(node: string, ...statusUpdates: readonly StatusUpdate[]): this {
    this.feed({ kind: "source", node, stage: "whole", bulletins: statusUpdates, withdrawn: [] });
    return this;
  }

  /** Advances time by `ms`, and returns a summary of the lines sent. */
  run(ms = 500): readonly string[] {
    const until = this.#now + ms;
    for (let at = this.#machine.deadline(); at !== undefined && at <= until; at = this.#machine.deadline()) {
      this.#now = at;
      this.feed({ kind: "timeout", wallMs: at });
    }
    this.#now = until;
    return this.#lines.splice(0).map((line) => {
      if ("synced" in line) return `synced ${line.unsure.join()}`.trim();
      return "version" in line ? line.version : "gone" in line ? "gone" : "missed";
    });
  }

  #read(read: HistoryRead): void {
    const kept = this.histories.get(read.memberUpdate.statusUpdate.group.slice(-8));
    this.reads.push(read);
    this.feed({ kind: "excerpt", read, excerpt: kept && excerptOf(kept, read.bookmark, read.tail) });
  }
}

const having = (version: string) => new Harness({ have: { deployment: { [name]: version } } });

describe("states", () => {
  test("a change of only the leader or index is not sent, and a short election marks nothing as unsure", () => {
    const harness = new Harness().tell("n1", statusUpdate());
    expect(harness.run()).toEqual([`1.1.5-${a}-d5`, "synced"]);
    harness.feed({ kind: "source-lost", node: "n1" });
    expect(harness.run(1_500)).toEqual([]);
    expect(harness.tell("n2", statusUpdate({ index: 6, digest: "d5" })).run(10_000)).toEqual([]);
  });

  test("W2: a state older than the reader's or the node's is held back and marked as unsure", () => {
    const harness = having(`1.1.9-${a}-d9`).tell("n1", statusUpdate());
    expect(harness.run()).toEqual([`synced ${name}`]);
    expect(harness.tell("n2", statusUpdate({ index: 10 })).run()).toEqual([`1.1.10-${a}-d10`, "synced"]);
    harness.feed({ kind: "source-lost", node: "n2" });
    expect(harness.run(5_000)).toEqual([`synced ${name}`]);
  });

  test("W2: an earlier lineage is sent only if a majority of directory nodes confirms it", () => {
    const harness = having(`1.2.3-${b}-d3`).tell("n1", statusUpdate());
    harness.finding = record(a, 1, false, false);
    expect(harness.run(5_000)).toEqual([`synced ${name}`]);
    harness.finding = record(a, 1, false);
    expect(harness.run(20_000)).toEqual([`1.1.5-${a}-d5`, "synced"]);
  });

  test.each([
    [
      "a missing cohort record does not end a deployment",
      { ...record(a, 2, true), record: undefined },
      false,
    ],
    ["an active cohort record does not end a deployment", record(a, 2, false), false],
    ["the tombstone of an earlier deployment is ignored", record(b, 1, true), false],
    ["a rival's tombstone from a minority is ignored", record(b, 2, true, false), false],
    ["a rival's tombstone from a majority ends a deployment", record(b, 2, true), true],
    ["a deployment's own tombstone ends it without a majority", record(a, 2, true, false), true],
    ["the tombstone of a later deployment ends an earlier one", record(b, 3, true, false), true],
  ])("W3: %s", (_what, finding, isGone) => {
    const harness = having(`2.2.5-${a}-d5`);
    harness.finding = finding;
    expect(harness.run(2 * watchTimes.forgetMs)).toEqual(isGone ? ["gone", "synced"] : [`synced ${name}`]);
  });

  test("W3: a deletion is sent only after the tombstone, and a deposed leader cannot undo it", () => {
    const harness = new Harness().tell("n1", statusUpdate());
    harness.run();
    expect(harness.tell("n1", statusUpdate({ index: 8, status: "deleted" })).run()).toEqual([]);
    harness.finding = record(a, 1, true);
    expect(harness.run(1_500)).toEqual(["gone"]);
    expect(harness.tell("n2", statusUpdate()).run(5_000)).toEqual([]);
    expect(harness.tell("n1", statusUpdate({ lineage: b, epoch: 2, firstEpoch: 2 })).run()).toEqual([
      `2.2.5-${b}-d5`,
    ]);
  });

  test("W3: a deletion that a restored disk has caused ends when a quorum confirms the deployment", () => {
    const harness = new Harness().tell("n1", statusUpdate({ index: 8, status: "deleted" }));
    harness.finding = record(a, 1, true);
    harness.feed({ kind: "source-lost", node: "n1" });
    harness.run(1_500);
    harness.finding = record(a, 1, false);
    expect(harness.tell("n2", statusUpdate({ index: 20 })).run(5_000)).toEqual([]);
    harness.finding = { ...harness.finding, confirmed: { lineage: a, index: 20 } };
    expect(harness.run(60_000)).toEqual([`1.1.20-${a}-d20`]);
  });

  test("names that only a reader knows are looked up at a limited rate and delay no deletion", () => {
    const claimed = Array.from({ length: 2_000 }, (_, at) => [`other/d${at}`, ""]);
    const harness = new Harness({ have: { deployment: Object.fromEntries(claimed) } });
    harness.tell("n1", statusUpdate()).run(50);
    harness.finding = record(a, 1, true);
    harness.tell("n1", statusUpdate({ index: 8, status: "deleted" }));
    harness.feed({ kind: "source-lost", node: "n1" });
    expect(harness.run(50)).toEqual(["gone"]);
    harness.run(800);
    expect(harness.asked.length).toBeLessThan(300);
    harness.run(10_000);
    expect(new Set(harness.asked).size).toBe(claimed.length + 1);
  });

  test("W4: a deployment that only the directory knows is marked as unsure", () => {
    const harness = new Harness();
    harness.finding = record(a, 1, false);
    harness.feed({ kind: "census", names: [name] });
    expect(harness.run()).toEqual([`synced ${name}`]);
  });

  test("`synced` waits one second for an unresponsive node, but states from other nodes do not wait", () => {
    const harness = new Harness().tell("n1", statusUpdate());
    harness.feed({ kind: "source", node: "n2", stage: "awaited", bulletins: [], withdrawn: [] });
    expect([harness.run(50), harness.run(900), harness.run(200)]).toEqual([
      [`1.1.5-${a}-d5`],
      [],
      ["synced"],
    ]);
  });

  test("W6: a slow reader gets the newest state, and nothing is fetched for it meanwhile", () => {
    const harness = new Harness({ kinds: ["deployment", "event"] });
    harness.isSlow = true;
    expect(harness.run()).toEqual(["synced"]);
    for (let index = 1; index <= 50; index++)
      harness.tell("n1", statusUpdate({ index, historyCount: index })).run();
    expect(harness.reads).toEqual([]);
    harness.feed({ kind: "ready", reader: 1 });
    expect(harness.run()).toEqual([`1.1.50-${a}-d50`]);
  });
});

function history(lineages: readonly string[], count: number, kinds: readonly HistoryKind[]): KeptHistory {
  const line = { deployment: name, index: 1, epoch: 1, atMs: 0, actor: "user", cause: "" };
  const lines = kinds.map((kind): HistoryEvent => ({ ...line, kind }));
  return { lineages, lines, count, declaredMs: 7, isEnded: kinds.at(-1) === "deleted" };
}

const times = (length: number, kind: HistoryKind) => Array.from({ length }, () => kind);

describe("W5: histories", () => {
  const recovered = history([a, b], 14, ["scaled", "ready", "founded", "steward"]);
  test.each([
    ["", undefined, `missed ${a}.11 ${a}.12 ${b}.13 ${b}.14`],
    [`${a}.9`, undefined, `missed ${a}.11 ${a}.12 ${b}.13 ${b}.14`],
    [`${a}.10`, undefined, `${a}.11 ${a}.12 ${b}.13 ${b}.14`],
    [`${a}.11`, undefined, `${a}.12 ${b}.13 ${b}.14`],
    // The reader has lines that the new cohort did not inherit, or lines of a rival lineage.
    [`${a}.20`, undefined, `${b}.13 ${b}.14`],
    [`${a}.11-cccccccc.30`, undefined, `${a}.12 ${b}.13 ${b}.14`],
    [`${a}.12-${b}.15`, undefined, ""],
    ["", 1, `${b}.14`],
    ["no version", 0, ""],
  ])("after %p with tail %p", (text, tail, expected) => {
    const { hasGap, lines } = excerptOf(recovered, parseBookmark(text), tail);
    const marks = lines.map(({ mark }) => `${mark.lineage}.${mark.count}`);
    expect([...(hasGap ? ["missed"] : []), ...marks].join(" ")).toBe(expected);
  });

  test.each([
    [2, false, 11],
    [9, true, 12],
  ])(
    "a reader rewinds if the ancestor never committed %d lines that its successor inherited",
    (count, hasGap, number) => {
      const [common, lost, own] = [times(10, "ready"), times(count, "awarded"), times(10, "scaled")];
      const heir = history([a, b], 11 + count, [...common, ...lost, "founded"]);
      const read = excerptOf(heir, [], undefined).lines.map(({ mark }) => mark);
      const bookmark = parseBookmark(bookmarkText(read.reduce(advanced, [])));
      const next = excerptOf(history([a], 20, [...common, ...own]), bookmark, undefined);
      expect([next.hasGap, next.lines[0]?.mark.count]).toEqual([hasGap, number]);
      expect(excerptOf(history([a], 10 + count, [...common, ...lost]), bookmark, undefined).lines).toEqual(
        [],
      );
    },
  );

  test("a reader does not rewind past lines that came from the ancestor itself", () => {
    const heir = history([a, b], 4, ["ready", "awarded", "awarded", "founded"]);
    const before = parseBookmark(`${a}.2`);
    const read = excerptOf(heir, before, undefined).lines.map(({ mark }) => mark);
    const ancestor = history([a], 3, ["ready", "scaled", "scaled"]);
    const next = excerptOf(ancestor, read.reduce(advanced, before), undefined);
    expect([next.hasGap, next.lines.map(({ mark }) => mark.count)]).toEqual([false, [3]]);
  });

  test("lines added by a recovery belong to the new lineage, however far the reader is in the ancestor", () => {
    const heir = history([a, b], 3, ["ready", "promised", "founded"]);
    const lines = heir.lines.map((line) =>
      line.kind === "promised" ? { ...line, atMs: heir.declaredMs } : line,
    );
    const reported = excerptOf({ ...heir, lines }, parseBookmark(`${a}.20`), undefined).lines;
    expect(reported.map(({ mark }) => bookmarkText([mark]))).toEqual([`${b}.2`, `${b}.3`]);
  });

  test("a long history is sent in batches, each line once", () => {
    const harness = new Harness({ kinds: ["event"] });
    harness.histories.set(a, history([a], 1_500, times(1_000, "ready")));
    const lines = harness.tell("n1", statusUpdate({ historyCount: 1_500 })).run();
    expect(lines).toEqual([...Array.from({ length: 1_000 }, (_, at) => `${a}.${501 + at}`), "synced"]);
  });

  test("a bookmark keeps the newest lineages", () => {
    const marks = Array.from({ length: 20 }, (_, count) => ({
      lineage: `${10_000_000 + count}`,
      count,
      isEnd: false,
    }));
    expect(parseBookmark(bookmarkText(marks.reduce(advanced, [])))).toEqual(marks.slice(-12));
  });

  test("a deleted deployment's last lines precede those of its successor, or are reported as missed", () => {
    const next = statusUpdate({ lineage: b, epoch: 2, firstEpoch: 2, historyCount: 1 });
    const linesWith = (...statusUpdates: readonly StatusUpdate[]) => {
      const harness = new Harness({ kinds: ["event"], have: { event: { [name]: `${a}.1` } } });
      harness.histories
        .set(a, history([a], 2, ["declared", "deleted"]))
        .set(b, history([b], 1, ["declared"]));
      return harness.tell("n1", ...statusUpdates).run();
    };
    const ended = statusUpdate({ status: "deleted", historyCount: 2 });
    expect(linesWith(next, ended)).toEqual([`${a}.2.end`, `${a}.2.end-${b}.1`, "synced"]);
    expect(linesWith(next)).toEqual(["missed", `${a}.1-${b}.1`, "synced"]);
  });

  test.each([
    [`${a}.2.end`, ["gone"]],
    [`${a}.1`, ["missed", "gone"]],
  ])("the bookmark %s of a deleted deployment is closed once no member can remain", (version, expected) => {
    const harness = new Harness({ kinds: ["event"], have: { event: { [name]: version } } });
    harness.finding = record(a, 1, true);
    expect([harness.run(watchTimes.forgetMs - 1_000), harness.run(3_000)]).toEqual([["synced"], expected]);
  });

  test("a history is marked as unsure until a member serves it", () => {
    const harness = new Harness({ kinds: ["event"] }).tell("n1", statusUpdate({ historyCount: 1 }));
    expect(harness.run()).toEqual([`synced ${name}`]);
    harness.histories.set(a, history([a], 1, ["declared"]));
    expect(harness.run(2_000)).toEqual([`${a}.1`, "synced"]);
  });
});
