import { describe, expect, spyOn, test } from "bun:test";
import { initialCohortState } from "../../core/cohort/bootstrap.ts";
import { encodeState } from "../../core/cohort/state-codec.ts";
import { bootstrapState, joiningState } from "../../core/consensus/bootstrap.ts";
import type { Message } from "../../core/consensus/message.ts";
import type { StoredState } from "../../core/consensus/entry-log.ts";
import { createSpreadPolicy } from "../../core/placement/policy.ts";
import { createRng } from "../../core/rng.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import type { Store, StoreWrite } from "../../ports/store.ts";
import { encode } from "../../wire/encoding/codec.ts";
import { CohortMember } from "./cohort-member.ts";
import { CohortMembers } from "./cohort-members.ts";
import { memberOf } from "../bootstrap/recovery-inputs.ts";
import { logDefaults } from "../log-options.ts";
import { Turn } from "../turn/turn.ts";
import { singleContainer } from "../../model/deployment/template.ts";
import { defined } from "../../model/assert.ts";

const hex = (digit: string): string => digit.repeat(32);
const [self, candidate, third] = [hex("a"), hex("b"), hex("c")];
const voters = [self, candidate, third];
const deployment = hex("d");
const group = `${deployment}.1.0000000a`;
const record: CohortRecord = {
  deployment,
  namespace: "default",
  name: "web",
  group,
  epoch: 1,
  version: 1,
  founder: candidate,
  voters,
  deleted: false,
};
const logger: Logger = {
  error: () => {},
  warn: () => {},
  info: () => {},
  debug: () => {},
  child: () => logger,
};
const clock: Clock = { now: () => 0, wallMs: () => 0, at: () => () => {} };
const store: Store = {
  commit: async () => {},
  get: async () => undefined,
  scan: async () => [],
  readLog: async () => [],
  hasFreeSpace: () => true,
  availableBytes: () => Infinity,
  close: async () => {},
};

function initialState(by: readonly string[] = voters): StoredState {
  const template = singleContainer({ image: "web" }, { stopTimeoutMs: 0 });
  const spec = { namespace: "default", name: "web", replicas: 0, template };
  const facts = { group, deployment, epoch: 1, founder: candidate, spec, templateHash: "t", voters: by };
  const state = initialCohortState({ ...facts, lead: self, requestId: "r1", atMs: 0 });
  return bootstrapState(by, encode(encodeState(state)), self);
}

async function answersTo(stored: StoredState, message: Message): Promise<readonly Message[]> {
  return sentBy(stored, false, (member) => member.receive(message.from, [message]));
}

interface Rig {
  readonly member: CohortMember;
  readonly turn: Turn;
  readonly sent: readonly Message[];
}

function started(
  stored: StoredState,
  isBootstrapping: boolean,
  confirm: () => Promise<boolean> = async () => true,
): Rig {
  const sent: Message[] = [];
  const turn = new Turn({ store, clock, logger });
  const member = new CohortMember(
    {
      turn,
      clock,
      logger,
      policy: createSpreadPolicy(createRng(1)),
      send: (_group, messages) => sent.push(...messages),
      peers: { call: () => Promise.reject(new Error("no network")) },
      sendWake: () => undefined,
      pendingCall: () => {},
      publishRecord: () => {},
      retire: () => {},
      stepped: () => {},
      resetMember: () => {},
      discarded: () => {},
      fleet: () => ({ alive: [], suspect: [], dead: [] }),
      confirm,
    },
    {
      self,
      seed: 1,
      serial: 1,
      record,
      fleet: { alive: [], suspect: [], dead: [] },
      log: logDefaults,
      isBootstrapping,
    },
    stored,
  );
  member.start();
  return { member, turn, sent };
}

async function sentBy(
  stored: StoredState,
  isBootstrapping: boolean,
  act: (member: CohortMember) => void,
): Promise<readonly Message[]> {
  const { member, turn, sent } = started(stored, isBootstrapping);
  act(member);
  await turn.idle();
  const beforeShutdown = [...sent];
  member.close();
  return beforeShutdown;
}

const envelope = { from: candidate, to: self, term: 2 } as const;
const log = { lastIndex: 1, lastTerm: 1, reason: "timeout" } as const;

test("the outdated-disk warning is logged only by a member that started with a log from disk", async () => {
  const snapshot = defined(initialState().snapshot, "the first snapshot");
  const heartbeat = { ...envelope, kind: "heartbeat", commit: 5, readSequence: 0 } as const;
  using warn = spyOn(logger, "warn");
  using info = spyOn(logger, "info");
  await sentBy(joiningState(), false, (member) =>
    member.receive(candidate, [{ ...envelope, kind: "snapshot", snapshot }, heartbeat]),
  );
  expect(info).toHaveBeenCalledWith(expect.stringContaining("joins the cohort again"), expect.anything());
  expect(warn).not.toHaveBeenCalled();
  await answersTo(initialState(), heartbeat);
  expect(warn).toHaveBeenCalledWith(expect.stringContaining("disk has lost log entries"), expect.anything());
});

test.each(["vote", "pre-vote"] as const)("a member without state does not grant a %s", async (kind) => {
  expect(await answersTo(joiningState(), { ...envelope, kind, ...log })).toEqual([]);
});

test.each(["vote", "pre-vote"] as const)("a bootstrap voter grants a %s", async (kind) => {
  const request = { ...envelope, kind, ...log };
  const answersOf = async (isBootstrapping: boolean) =>
    sentBy(initialState(), isBootstrapping, (member) => member.receive(candidate, [request]));
  expect(await answersOf(true)).toMatchObject([{ kind: `${kind}-response` }]);
  // After an agent restart the voter waits, because its disk may have been rolled back.
  expect(await answersOf(false)).toEqual([]);
});

test("a member without state responds to a leader", async () => {
  const append = { prevIndex: 4, prevTerm: 1, entries: [], commit: 4 } as const;
  const sent = await answersTo(joiningState(), { ...envelope, kind: "append", ...append });
  expect(sent).toMatchObject([{ kind: "append-response", rejected: true }]);
});

test("a learner counts as leaderless once its leader has been unresponsive for 5 s", async () => {
  const { member, turn } = started(joiningState(), false);
  member.receive(candidate, [{ ...envelope, kind: "heartbeat", commit: 0, readSequence: 0 }]);
  await turn.idle();
  using now = spyOn(clock, "now");
  now.mockReturnValue(5_000);
  expect(member.isLeaderless).toBe(false);
  now.mockReturnValue(5_001);
  expect(member.isLeaderless).toBe(true);
  member.close();
});

test("the first leader skips the election in the process that bootstrapped the group, and campaigns after a restart", async () => {
  const first = await sentBy(initialState(), true, (member) => member.lead());
  expect(first).toMatchObject([
    { kind: "append", term: 1 },
    { kind: "append", term: 1 },
  ]);
  const later = await sentBy(initialState(), false, (member) => member.lead());
  expect(later).toMatchObject([
    { kind: "pre-vote", term: 2 },
    { kind: "pre-vote", term: 2 },
  ]);
});

test("a leader elected after an unconfirmed bootstrap accepts changes only once the directory nodes confirm it", async () => {
  for (const isSettled of [true, false]) {
    // A sole voter wins its election immediately.
    const { member, turn } = started(initialState([self]), false, async () => isSettled);
    await turn.idle();
    expect(member.isLeader).toBe(true);
    const change = member.change("r2", { kind: "scale", replicas: 0 });
    await turn.idle();
    member.close();
    expect(await change).toMatchObject({ ok: isSettled });
  }
});

test("recovery sees a member's uncommitted change in its newest state only", async () => {
  const data = encode({ kind: "scale", replicas: 2, requestId: "r2", atMs: 0, actor: "user", proposal: 1 });
  const entries = [{ kind: "normal", term: 1, index: 2, data }] as const;
  const { member, turn } = started({ ...initialState(), entries }, false);
  await turn.idle();
  const { applied, newest } = memberOf(member);
  member.close();
  expect([applied?.spec.replicas, newest?.spec.replicas]).toEqual([0, 2]);
});

describe("data written by a newer release", () => {
  /** Returns a log whose second entry is of a kind that this release does not know. */
  const newer = (): StoredState => {
    const data = encode({ kind: "made-up", atMs: 0, actor: "user", proposal: 1 });
    const stored = initialState([self]);
    return {
      ...stored,
      hardState: { ...stored.hardState, commit: 2 },
      entries: [{ kind: "normal", term: 1, index: 2, data }],
    };
  };

  test("an unknown log entry quarantines only its own cohort", async () => {
    const { member, turn } = started(newer(), false);
    await turn.idle();
    expect(member.standing).toEqual({ kind: "set-aside", reason: expect.stringContaining("kind") });
    expect(await member.change("r", { kind: "delete" })).toMatchObject({ error: { code: "no-steward" } });
    // The same turn serves another cohort.
    const stepped = Promise.withResolvers<string>();
    turn.enqueue(() => stepped.resolve("yes"));
    expect(await stepped.promise).toBe("yes");
  });

  test("an unreadable record quarantines its cohort and stays on disk", async () => {
    const { snapshot } = initialState([self]);
    const writes: StoreWrite[] = [];
    const records = [
      { key: group, value: encode({ charter: record, snapshot: { ...snapshot, conf: "of another shape" } }) },
      { key: `${hex("e")}.1.0000000a`, value: encode({ charter: "of another shape" }) },
    ];
    const disk: Store = {
      ...store,
      scan: async () => records,
      commit: async (more) => void writes.push(...more),
    };
    const turn = new Turn({ store: disk, clock, logger });
    const cohortMembers = new CohortMembers(
      {
        ...{ turn, clock, logger, store: disk, policy: createSpreadPolicy(createRng(1)) },
        peers: { call: () => Promise.reject(new Error("no network")) },
        publishRecord: () => {},
        entropy: { bytes: (count) => new Uint8Array(count) },
        fleet: () => ({ alive: [], suspect: [], dead: [] }),
      },
      { self, log: logDefaults },
    );
    cohortMembers.register({
      send: () => {},
      sendWake: () => undefined,
      pendingCall: () => {},
      overruled: () => {},
      forgotten: () => {},
      discarded: () => {},
      confirm: async () => true,
    });
    await cohortMembers.load();
    await turn.idle();
    expect(cohortMembers.all().map(({ id, standing }) => [id, standing.kind])).toEqual([
      [group, "set-aside"],
    ]);
    expect(cohortMembers.addLearner({ ...record, group: `${hex("e")}.1.0000000a` })).rejects.toThrow(
      "must not be recreated",
    );
    expect(writes).toEqual([]);
  });
});
