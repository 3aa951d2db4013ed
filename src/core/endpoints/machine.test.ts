import { expect, test } from "bun:test";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import { ingressName } from "../../model/ingress/status.ts";
import type { ReplicaEndpoint } from "../../model/network/endpoints.ts";
import { createRng } from "../rng.ts";
import { EndpointChangeLog } from "./change-log.ts";
import { EndpointsMachine } from "./machine.ts";
import { endpointsDefaults, partialViewDefaults } from "./options.ts";
import {
  fullUpdateOf,
  type EndpointsEffect,
  type EndpointsInput,
  type Listing,
  type ListingUpdate,
} from "./protocol.ts";

const self = "a".repeat(32);
const deployment = "d".repeat(32);
const group = `${deployment}.1.00000000`;
const record: CohortRecord = {
  ...{ deployment, namespace: "shop", name: "db", group, epoch: 1, version: 1 },
  ...{ founder: self, voters: [self], deleted: false },
};

function listingAt(index: number, replicas: readonly ReplicaEndpoint[]): Listing {
  const name = { deployment, namespace: "shop", name: "db", group, epoch: 1 };
  return { endpoints: { ...name, index, declaredMs: 0, ports: [], replicas }, founder: self, isOver: false };
}

test("a node that got the first listing from a voter receives later changes from the leader", () => {
  const machine = new EndpointsMachine({ self, rng: createRng(1) }, endpointsDefaults);
  let now = 0;
  const feed = (input: EndpointsInput): void => {
    for (const effect of machine.step(input, now)) {
      if (effect.kind === "send" && effect.to.includes(self))
        feed({ kind: "message", from: self, message: effect.message });
      else if (effect.kind === "find") feed({ kind: "found", deployment, record });
      else if (effect.kind === "changed" && effect.pendingAck !== undefined)
        feed({ kind: "taken", pendingAck: effect.pendingAck });
      else if (effect.kind === "refer" && machine.current(deployment)?.isFresh === false)
        feed({
          kind: "message",
          from: self,
          message: { kind: "hearsay", group, piece: fullUpdateOf(listingAt(1, [])) },
        });
    }
  };
  const pass = (ms: number): void => {
    const until = now + ms;
    for (let next = machine.deadline(); next !== undefined && next <= until; next = machine.deadline()) {
      now = Math.max(now, next);
      feed({ kind: "timeout" });
    }
    now = until;
  };
  feed({ kind: "members", nodes: [{ id: self, isSuspect: false }] });
  feed({ kind: "follow", deployment });
  expect(machine.current(deployment)).toMatchObject({ isFresh: false, endpoints: { index: 1 } });
  feed({ kind: "leading", listings: [{ ...listingAt(1, []), isNewlyCreated: true }] });
  pass(1_000);
  feed({
    kind: "leading",
    listings: [{ ...listingAt(7, [{ replica: 0, node: self }]), isNewlyCreated: true }],
  });
  pass(60_000);
  expect(machine.current(deployment)).toMatchObject({ isFresh: true, endpoints: { index: 7 } });
});

test("a recovered cohort's endpoints are removed when the directory reports a deletion that the recovery missed", () => {
  const machine = new EndpointsMachine({ self, rng: createRng(1) }, endpointsDefaults);
  const other = "b".repeat(32);
  const recovered = `${deployment}.2.00000000`;
  const listing = listingAt(9, [{ replica: 0, node: other }]);
  const piece = fullUpdateOf({
    ...{ founder: other, first: { group, epoch: 1, founder: self }, isOver: false },
    endpoints: { ...listing.endpoints, group: recovered, epoch: 2 },
  });
  let known: CohortRecord = { ...record, group: recovered, epoch: 2, founder: other, voters: [other] };
  let now = 0;
  const feed = (input: EndpointsInput): void => {
    for (const effect of machine.step(input, now)) {
      if (effect.kind === "find") feed({ kind: "found", deployment, record: known });
      else if (effect.kind === "send" && effect.message.kind === "ask" && !known.deleted)
        feed({ kind: "message", from: other, message: { kind: "hearsay", group: recovered, piece } });
    }
  };
  feed({
    kind: "members",
    nodes: [self, other].map((id) => ({ id, isSuspect: false })),
  });
  feed({ kind: "follow", deployment });
  expect(machine.current(deployment)?.endpoints).toMatchObject({ group: recovered, index: 9 });
  known = { ...record, deleted: true, version: 2 };
  for (let next = machine.deadline(); next !== undefined && next <= 60_000; next = machine.deadline()) {
    now = Math.max(now, next);
    feed({ kind: "timeout" });
  }
  expect(machine.current(deployment)?.endpoints).toBeUndefined();
});

test("a subscriber with a listing of an earlier epoch requests the full listing, not a delta", () => {
  const machine = new EndpointsMachine({ self, rng: createRng(1) }, endpointsDefaults);
  const leader = "b".repeat(32);
  const tell = (piece: ListingUpdate): readonly EndpointsEffect[] =>
    machine.step({ kind: "message", from: leader, message: { kind: "tell", pieces: [piece] } }, 0);
  const nodes = [self, leader].map((id) => ({ id, isSuspect: false }));
  machine.step({ kind: "members", nodes }, 0);
  machine.step({ kind: "follow", deployment }, 0);
  const known = fullUpdateOf(listingAt(22, [{ replica: 0, node: self }]));
  tell(known);
  machine.step({ kind: "taken", pendingAck: { to: leader, group, index: 22 } }, 0);
  const about = { ...known.about, epoch: 2, index: 24 };
  const ask = { kind: "ask", versions: [{ group, index: 0 }] } as const;
  expect(tell({ ...known, about, since: 22, replicas: [] })).toContainEqual({
    ...{ kind: "send", to: [leader] },
    message: ask,
  });
  const replicas = [{ replica: 1, node: leader }];
  tell({ ...known, about, replicas });
  expect(machine.current(deployment)?.endpoints).toMatchObject({ epoch: 2, replicas });
});

test("a subscriber follows the cohort that wins over a recovered one, by the directory's ranking", () => {
  const machine = new EndpointsMachine({ self, rng: createRng(1) }, endpointsDefaults);
  const [leader, other] = ["f", "b"].map((digit) => digit.repeat(32)) as [string, string];
  const first = { epoch: 1, group, founder: self };
  const listingOf = (founder: string, index: number): Listing => {
    const { endpoints, ...listing } = listingAt(index, [{ replica: 0, node: founder }]);
    return {
      ...listing,
      founder,
      endpoints: { ...endpoints, epoch: 3, group: `${deployment}.2.0000000${index}` },
    };
  };
  const tell = (from: string, listing: Listing): unknown =>
    machine.step({ kind: "message", from, message: { kind: "tell", pieces: [fullUpdateOf(listing)] } }, 0);
  machine.step({ kind: "members", nodes: [self, leader, other].map((id) => ({ id, isSuspect: false })) }, 0);
  machine.step({ kind: "follow", deployment }, 0);
  tell(other, { ...listingOf(other, 9), first });
  tell(leader, listingOf(leader, 5));
  expect(machine.current(deployment)?.endpoints?.replicas).toEqual([{ replica: 0, node: leader }]);
});

test("a new epoch is published even with unchanged replicas, because subscribers may follow the losing lineage", () => {
  const before = listingAt(5, [{ replica: 0, node: self }]);
  const ledger = new EndpointChangeLog(before);
  expect(ledger.update({ ...before, endpoints: { ...before.endpoints, index: 6 } })).toBe(false);
  expect(ledger.update({ ...before, endpoints: { ...before.endpoints, index: 7, epoch: 3 } })).toBe(true);
  expect(ledger.since(5).about).toMatchObject({ epoch: 3, index: 7 });
});

test("a leader with 1,000 followers refuses another one, but accepts a node with a replica", () => {
  const machine = new EndpointsMachine({ self, rng: createRng(1) }, partialViewDefaults);
  const listing = listingAt(1, [{ replica: 0, node: "holder" }]);
  machine.step({ kind: "leading", listings: [{ ...listing, isNewlyCreated: true }] }, 0);
  const message = { kind: "ask", versions: [{ group, index: 0 }] } as const;
  const ask = (from: string) => machine.step({ kind: "message", from, message }, 0).map(({ kind }) => kind);
  for (let count = 0; count < 1_000; count++) expect(ask(`node ${count}`)).toEqual(["peers", "send"]);
  expect(ask("late")).toEqual(["refer", "full"]);
  expect(ask("late")).toEqual(["refer"]);
  expect(ask("holder")).toEqual(["peers", "send"]);
});

/** Returns a subscriber that has a listing with a restricted host, and a function that sends it an open successor. */
function withRestrictedHost(isOver: boolean, winner = "c".repeat(32)) {
  const machine = new EndpointsMachine({ self, rng: createRng(1) }, endpointsDefaults);
  const loser = "b".repeat(32);
  const send = (from: string, epoch: number, more: object, now: number): number | undefined => {
    const { endpoints } = listingAt(1, [{ replica: 0, node: from }]);
    const programs = { [ingressName]: [{ host: "a.test", port: 80, ...more }] };
    const own = { ...endpoints, group: `${deployment}.${epoch}.00000000`, epoch, programs };
    const piece = fullUpdateOf({ endpoints: own, founder: from, isOver: isOver && from === loser });
    machine.step({ kind: "message", from, message: { kind: "tell", pieces: [piece] } }, now);
    return machine.current(deployment)?.endpoints?.epoch;
  };
  const members = (...ids: string[]) =>
    ({ kind: "members", nodes: ids.map((id) => ({ id, isSuspect: false })) }) as const;
  machine.step(members(self, loser, winner), 0);
  machine.step({ kind: "follow", deployment }, 0);
  send(loser, 1, { addresses: "192.0.2.0/24" }, 0);
  return {
    epochAfterOpening: (now: number) => send(winner, 2, {}, now),
    loseLeader: (now: number) => machine.step(members(self, winner), now),
  };
}

test("a winning lineage opens no host while the lineage that restricts it has a leader", () => {
  const { epochAfterOpening, loseLeader } = withRestrictedHost(false);
  expect([0, 11_000, 22_000].map(epochAfterOpening)).toEqual([1, 1, 1]);
  loseLeader(22_000);
  expect([31_000, 33_000].map(epochAfterOpening)).toEqual([1, 2]);
});

test("a node that leads the winning lineage does not count as the losing one's leader", () => {
  const { epochAfterOpening } = withRestrictedHost(false, "b".repeat(32));
  expect([0, 11_000].map(epochAfterOpening)).toEqual([1, 2]);
});

test("the restrictions of a deleted deployment do not delay its successor's endpoints", () => {
  expect(withRestrictedHost(true).epochAfterOpening(0)).toBe(2);
});
