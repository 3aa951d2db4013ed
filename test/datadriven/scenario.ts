/** Replays one interaction scenario of etcd-io/raft against our core, and reports where the two differ. */
import { Replay } from "../../src/core/consensus/testing/replay.ts";
import type { TranscriptCase } from "../../src/core/consensus/testing/transcript.ts";

export interface Difference {
  readonly line: number;
  readonly command: string;
  readonly expected: readonly string[];
  readonly got: readonly string[];
}

export interface ScenarioResult {
  readonly directives: number;
  /** The number of directives that inspect states, logs or progress. */
  readonly looks: number;
  readonly messages: number;
  /**
   * The first difference at level 1, if any. This level compares role, term, leader, log and progress
   * wherever the scenario inspects them, and each member's final role, leader, term, vote and commit index.
   */
  readonly states: Difference | undefined;
  /** The first difference at level 2, which compares the messages of each directive in any order. */
  readonly sent: Difference | undefined;
  /**
   * The first difference at the strictest level, which compares hard states, stored and applied entries, and
   * all ordering.
   */
  readonly text: Difference | undefined;
}

const inspectingDirectives = new Set(["raft-state", "raft-log", "status"]);

export function replayScenario(cases: readonly TranscriptCase[]): ScenarioResult {
  const replay = new Replay();
  let looks = 0;
  let messages = 0;
  let states: Difference | undefined;
  let sent: Difference | undefined;
  let text: Difference | undefined;
  const expectedEnd = new Map<string, string>();
  const end = new Map<string, string>();
  for (const one of cases) {
    const expected = withoutLogLines(one.expected);
    const got = outputOf(replay, one);
    const differs = (a: readonly string[], b: readonly string[]): Difference | undefined =>
      a.join("\n") === b.join("\n")
        ? undefined
        : { line: one.line, command: one.command, expected: a, got: b };
    const isLook = inspectingDirectives.has(one.command);
    if (isLook) looks += 1;
    messages += messagesIn(expected).length;
    text ??= differs(expected, got.lines);
    sent ??= got.isOver ? text : differs(messagesIn(expected), messagesIn(got.lines));
    if (isLook || got.isOver) states ??= differs(expected, got.lines);
    noteMembers(expectedEnd, one, expected);
    noteMembers(end, one, got.lines);
    if (one === cases.at(-1)) states ??= differs([...expectedEnd.values()], [...end.values()]);
    // After a directive that the core cannot run, there is nothing left to compare.
    if (got.isOver) break;
  }
  return { directives: cases.length, looks, messages, states, sent, text };
}

function outputOf(
  replay: Replay,
  one: TranscriptCase,
): { readonly lines: readonly string[]; readonly isOver: boolean } {
  try {
    return { lines: replay.run(one), isOver: false };
  } catch (error) {
    return { lines: [`not carried out: ${String(error)}`], isOver: true };
  }
}

/**
 * Removes log lines, which are specific to etcd's implementation, and MustSync, which follows from the rest
 * of a Ready.
 */
function withoutLogLines(lines: readonly string[]): readonly string[] {
  const kept = lines.filter((line) => !/^\s*(DEBUG|INFO|WARN|Ready MustSync)/.test(line));
  return kept.length === 0 ? ["ok"] : kept;
}

/** Records each member's last reported state: the role and hard state lines of its Ready outputs. */
function noteMembers(members: Map<string, string>, one: TranscriptCase, lines: readonly string[]): void {
  let member = one.args[0]?.key ?? "";
  for (const line of lines) {
    member = /> (\d+) handling Ready/.exec(line)?.[1] ?? member;
    const [, kind] = /^\s*(Lead|HardState)\b/.exec(line) ?? [];
    if (kind !== undefined) members.set(`${member} ${kind}`, `${member}: ${line.trim()}`);
  }
}

/** Returns the messages in an output, each with its entries, sorted. */
function messagesIn(lines: readonly string[]): readonly string[] {
  const messages: string[] = [];
  let isInside = false;
  for (const line of lines.map((one) => one.trim())) {
    if (/^(dropped: )?\d+->\d+ /.test(line)) messages.push(line);
    else if (isInside || line.startsWith("Snapshot: ")) messages.push(`${messages.pop() ?? ""} ${line}`);
    if (line.endsWith("Entries:[")) isInside = true;
    else if (line === "]") isInside = false;
  }
  return messages.sort();
}
