/** The request that finds the lost machines, and confirms that they are off. */
import type { OffView } from "../../../api/fleet.ts";
import type { WaitingClient } from "../../../api/writes.ts";
import { isAgentStopped, isRestarting, isUp } from "../../../model/fleet/member.ts";
import { byId } from "../../../model/fleet/ring.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { advise } from "../../../model/problems/advice-text.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import { pause, type Clock } from "../../../ports/clock.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { checkClient } from "../../peers/deadlines.ts";
import type { Discovery } from "../discovery/discovery.ts";
import type { Membership } from "../membership/membership.ts";
import type { WitnessList } from "../witnesses/witness-list.ts";
import type { OffNodes } from "./off-nodes.ts";

export interface ConfirmOffPorts {
  readonly clock: Clock;
  readonly peers: { readonly self: string };
  readonly discovery: Discovery;
  readonly membership: Pick<Membership, "isSettled" | "knownNodes">;
  readonly witnessList: Pick<WitnessList, "isGone">;
  readonly offNodes: Pick<OffNodes, "all" | "confirm" | "has">;
}

/** Covers the search of an agent that has just started, and the detection of a failure. */
const verdictWaitMs = 12_000;
const retryMs = 100;

/** Waits until each silent machine has responded or is declared dead, so that a fresh loss is covered too. */
export async function confirmOff(
  ports: ConfirmOffPorts,
  client: WaitingClient = {},
): Promise<Outcome<OffView, Problem>> {
  const { clock, offNodes } = ports;
  const end = clock.now() + verdictWaitMs;
  for (; ; await pause(clock, retryMs)) {
    const isLate = clock.now() >= end;
    const { lost, stopped, isUndecided } = await findLost(ports);
    if (isUndecided && !isLate) continue;
    await checkClient(client);
    if (lost.every(({ id }) => offNodes.has(id)) || (await offNodes.confirm(lost)))
      return ok({ off: lost.toSorted((a, b) => a.name.localeCompare(b.name, "en")), stopped });
    if (isLate) return refused(stillReachedProblem);
  }
}

async function findLost(
  ports: ConfirmOffPorts,
): Promise<{ lost: OffView["off"]; stopped: OffView["stopped"]; isUndecided: boolean }> {
  const { discovery, membership, offNodes, peers, witnessList } = ports;
  const isSettled = membership.isSettled;
  const request = { deployment: peers.self, witnesses: "absent" } as const;
  const { rows, unreachable } = await discovery.query(methods.cohortOf, request, { statuses: ["alive"] });
  // Outside a partial view, the silence of a cached member proves nothing.
  const far = discovery.isPartial ? (await discovery.list({ statuses: ["dead"] })).rows : [];
  const known = discovery.isPartial ? discovery.sample() : membership.knownNodes();
  const witnesses = rows.flatMap(({ response }) => response.witnesses ?? []);
  const up = discovery.sample().filter(isUp);
  const running = new Set([...up, ...rows.map(({ member }) => member)].map(({ id }) => id));
  const members = [...far, ...known.filter(({ status }) => status !== "left")];
  const isLost = ({ id }: { id: string }): boolean => !running.has(id) && !witnessList.isGone(id);
  const stopped = new Map(
    [...rows.flatMap(({ response }) => response.stopped ?? []), ...members.filter(isAgentStopped)]
      .filter((member) => isLost(member) && !offNodes.has(member.id))
      .map(({ id, name }) => [id, name]),
  );
  const lost = [...offNodes.all, ...witnesses, ...members]
    .filter((machine) => isLost(machine) && !stopped.has(machine.id))
    .map(({ id, name }) => [id, { id, name }] as const);
  const isSilent = up.some(
    (member) => !isRestarting(member) && (member.status === "suspect" || unreachable.includes(member.name)),
  );
  return {
    lost: [...new Map(lost).values()].sort(byId),
    stopped: [...stopped.values()].sort(),
    isUndecided: isSilent || !isSettled,
  };
}

const stillReachedProblem: Problem = {
  code: "conflict",
  message: "nothing was confirmed: another machine still reaches one of the lost machines",
  ...advise`compare ${{ kind: "list-nodes" }} on the machines that are up, and power off the lost ones`,
};
