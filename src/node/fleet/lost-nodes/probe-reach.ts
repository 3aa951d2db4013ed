/** The check before a user's change. The member list lags behind a partition, so the check calls the members. */
import type { ReachView } from "../../../api/fleet.ts";
import { isRestarting, isUp } from "../../../model/fleet/member.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { Membership } from "../membership/membership.ts";
import type { OffNodes } from "./off-nodes.ts";
import type { Reach } from "./reach.ts";

export interface ProbeReachPorts {
  readonly clock: Clock;
  readonly peers: Pick<Peers, "callEach" | "leewayMs" | "self">;
  readonly discovery: Pick<Discovery, "isIsolated" | "sample">;
  readonly membership: Pick<Membership, "isSettled">;
  readonly offNodes: Pick<OffNodes, "all" | "isUnchecked">;
  readonly reach: () => Reach;
}

/** In a larger fleet, this many members stand for all live ones. */
const calledMax = 16;
/** The calls get the longer time unless the failure detector agrees, because this node may be the slow one. */
const timeoutMs = { suspected: 1_000, other: 3_000 } as const;
const pollMs = 100;

/** A starting agent reports a minority only after its search for the fleet. */
export async function probeReach(ports: ProbeReachPorts): Promise<ReachView> {
  for (; ; await pause(ports.clock, pollMs)) {
    const isStarting = !ports.membership.isSettled || ports.offNodes.isUnchecked;
    const view = await probe(ports);
    if (view.share !== "minority" || !isStarting) return view;
  }
}

async function probe({ clock, peers, discovery, offNodes, reach }: ProbeReachPorts): Promise<ReachView> {
  const { reached, missing } = reach();
  const size = reached.length + missing.length;
  const lost = missing.map(({ name }) => name);
  const up = discovery.sample().filter((member) => isUp(member) && member.id !== peers.self);
  const asked = up.filter((member) => !isRestarting(member));
  const needed = Math.ceil(size / 2) - 1 - (up.length - asked.length);
  const isIsolated = discovery.isIsolated && offNodes.all.length === 0;
  if (isIsolated || needed > asked.length) return { share: "minority", size, lost };
  const called = needed > 0 ? asked.slice(0, calledMax) : [];
  const silent = new Set(called);
  const wanted = Math.ceil((needed * called.length) / Math.max(1, asked.length));
  const decided = Promise.withResolvers<void>();
  const ids = called.map(({ id }) => id);
  const calls = peers.callEach(ids, methods.clock, {}, timeoutMs.other).map(async (call, index) => {
    await call;
    if (called[index] !== undefined) silent.delete(called[index]);
    if (called.length - silent.size >= wanted) decided.resolve();
  });
  let cancel = (): void => {};
  const checkIn = (ms: number): void => {
    cancel = clock.at(clock.now() + ms, () => (reach().isMinority ? decided.resolve() : checkIn(pollMs)));
  };
  checkIn(timeoutMs.suspected + peers.leewayMs);
  await Promise.race([decided.promise, Promise.allSettled(calls)]);
  cancel();
  if (called.length - silent.size >= wanted)
    return { share: reached.length === missing.length ? "half" : "majority", size, lost };
  return { share: "minority", size, lost: [...new Set([...lost, ...[...silent].map(({ name }) => name)])] };
}
