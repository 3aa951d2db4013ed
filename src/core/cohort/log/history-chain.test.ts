import { expect, test } from "bun:test";
import { asCause } from "../../../model/causes/cause.ts";
import type { HistoryEvent } from "../../../model/cohort/event.ts";
import { singleContainer } from "../../../model/deployment/template.ts";
import { contentOf, type Checkpoint } from "../../../model/history/chain.ts";
import type { Verification } from "../../../model/history/verification.ts";
import { verifyMemberHistories } from "../../../model/history/verify-members.ts";
import { initialCohortState } from "../bootstrap.ts";
import type { CohortState } from "../state.ts";
import { applyCommand } from "./apply.ts";
import { chainBase, chainHead, chainStart, storedHistoryOf, withChain } from "./history-chain.ts";

const sha256Hex = (text: string): string => Bun.SHA256.hash(text, "hex");

const plain = initialCohortState({
  ...{
    group: "d.1.a",
    deployment: "d",
    epoch: 1,
    founder: "a",
    voters: ["a"],
    templateHash: "h",
    requestId: "r",
    atMs: 5,
  },
  spec: { namespace: "default", name: "web", replicas: 1, template: singleContainer({ image: "web" }) },
});
const started = withChain(plain, chainStart(plain), sha256Hex);

function grown(from: CohortState, events: number, reason = "test"): CohortState {
  const command = {
    kind: "hand-over",
    to: "b",
    reason: asCause(reason),
    atMs: 6,
    actor: "a",
    proposal: 0,
  } as const;
  let state = from;
  for (let at = 0; at < events; at++) ({ state } = applyCommand(state, command, state.index + 1, sha256Hex));
  return state;
}

function verify(states: readonly CohortState[], against?: Checkpoint): Verification {
  const histories = states.map((state, at) => ({
    ...storedHistoryOf(state, { voters: [], learners: [] }),
    nodeName: `n${at + 1}`,
  }));
  return verifyMemberHistories(
    { deployment: "default/web", group: plain.group, histories, absences: [] },
    against,
    sha256Hex,
  );
}

const full = grown(started, 1_199);

test("an event's hash covers the documented text", () => {
  const text = `${"0".repeat(32)} 1 ["default/web",1,5,"declared","user",null,null,null,null,"founded with 1 of web",null]`;
  expect(chainHead(started)).toEqual({ number: 1, hash: sha256Hex(text).slice(0, 32) });
});

test("the chain survives the expiry of events, and an expired checkpoint is unverified", () => {
  expect(verify([full], chainHead(grown(started, 199)))).toMatchObject({
    verdict: "intact",
    events: 1_000,
    head: { number: 1_200 },
  });
  expect(verify([full], chainHead(started)).verdict).toBe("unverified");
});

test.each<[string, number, (events: readonly HistoryEvent[]) => HistoryEvent[]]>([
  ["removing the oldest event", 201, (events) => events.slice(1)],
  ["removing the newest event", 1_200, (events) => events.slice(0, -1)],
  ["removing an inner event", 211, (events) => events.toSpliced(10, 1)],
  ["swapping two events", 211, (events) => events.toSpliced(10, 2, ...events.slice(10, 12).toReversed())],
])("%s is reported at event %d", (_name, number, edit) => {
  expect(verify([{ ...full, history: edit(full.history) }]).findings).toMatchObject([
    { kind: "damaged", number },
  ]);
});

test("a member without hashes joins the chain of a full history, even a few events later", () => {
  const [leader, member] = [grown(full, 5), withChain(grown(plain, 1_204), chainBase(full), sha256Hex)];
  expect(chainHead(member)).toEqual(chainHead(leader));
  expect(verify([leader, member]).findings).toEqual([]);
});

test("a cause that is cut within a surrogate pair has the same hash after UTF-8 encoding", () => {
  const { history } = grown(started, 1, `x${"\u{1f600}".repeat(600)}`);
  const stored = history.map((event) => ({ ...event, cause: Buffer.from(event.cause).toString() }));
  expect(stored).not.toEqual([...history]);
  expect(stored.map(contentOf)).toEqual(history.map(contentOf));
});

test("copies that diverge at an election are unverified, and other differences are damage", () => {
  const election = { kind: "steward", node: "b", term: 2, atMs: 9, actor: "b", proposal: 0 } as const;
  const { state } = applyCommand(started, election, 2, sha256Hex);
  expect(verify([grown(started, 3), grown(state, 2)]).verdict).toBe("unverified");
  expect(verify([grown(state, 2, "edited"), grown(state, 2)]).verdict).toBe("damaged");
});
