/**
 * The I/O of recovery after quorum loss. Executes the recovery state machine's queries with RPCs, directory
 * lookups and calls to this node's cohort member.
 */
import { machineHosts } from "../../model/fleet/websocket-address.ts";
import { restoreChangeOf } from "../../core/cohort/lineages/declared-state.ts";
import { precedenceFacts } from "../../core/cohort/lineages/precedence.ts";
import type {
  RecoveryResponse,
  RecoveryRequest,
  LeaderReply,
} from "../../core/bootstrap/recovery/protocol.ts";
import { isServing } from "../../core/cohort/state.ts";
import { handoverPrefix, branchOf } from "../../model/cohort/ancestry.ts";
import { isDescendant, type CohortRecord } from "../../model/cohort/cohort-record.ts";
import { unreachable } from "../../model/assert.ts";
import type { GroupId } from "../../model/ids.ts";
import { pinsField } from "../../model/images/pin.ts";
import { canonicalJson } from "../../model/canonical-json.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import { pause } from "../../ports/clock.ts";
import type { Transport } from "../../ports/transport.ts";
import { pollVoters } from "../cohorts/routing/poll-voters.ts";
import type { Membership } from "../fleet/membership/membership.ts";
import type { PromiseTableDriver } from "../promises/promise-table-driver.ts";
import { heldOf } from "../promises/lineage-handover.ts";
import { gatherSurvivingState, readNewest, type RecoverCohortPorts } from "./recover-cohort.ts";
import { proposeTo, queryTimeoutMs } from "./propose.ts";
import { reportUnmerged } from "./unmerged-changes.ts";
import { gatherLocated } from "./gather-located.ts";

export interface RecoveryQueryPorts extends RecoverCohortPorts {
  readonly promiseTable: Pick<PromiseTableDriver, "entries" | "releaseGroup" | "reportAgain">;
  readonly machineNetwork: {
    readonly isLinked: (addresses: readonly string[]) => boolean;
    readonly probeGateways: () => void;
  };
  readonly membership: Pick<Membership, "isSettled" | "newcomer">;
  readonly transport: Pick<Transport, "addresses">;
}

const settlePauseMs = 20;

export async function runRecoveryQuery(
  ports: RecoveryQueryPorts,
  group: GroupId,
  request: Exclude<RecoveryRequest, { readonly kind: "found-anew" }>,
): Promise<RecoveryResponse> {
  const { cohortMembers, directory, peers } = ports;
  const { kind } = request;
  switch (kind) {
    case "look":
      // Wait until this node's cohort member has been created. `joined` rejects if the bootstrap is cancelled
      // meanwhile, in which case the state machine sees no member.
      await cohortMembers.joined(group).catch(() => undefined);
      return { kind };
    case "meet-fleet":
      await waitForFleet(ports, group, request.withinMs);
      return { kind };
    case "look-up": {
      const own = request.mayBeOwnCopy === true ? directory.held(request.deployment) : undefined;
      return { kind, record: own ?? (await directory.cohortRecordOf(request.deployment)) };
    }
    case "publish":
      await directory.publish(request.record);
      return { kind };
    case "poll":
      return {
        kind,
        responses: await pollVoters(ports, request, request.isPatient === true ? queryTimeoutMs : undefined),
      };
    case "hand-over":
      return { kind, reply: await handOver(ports, group, request.to) };
    case "remind": {
      const { record, requestId } = request;
      return {
        kind,
        reply: await proposeTo(ports, record, { requestId, change: restoreChangeOf(record, peers.self) }),
      };
    }
    case "ask-leader":
      return { kind, reply: await proposeTo(ports, request.of, request) };
    case "propose": {
      const outcome = await cohortMembers.get(group)?.change(request.requestId, request.change);
      return { kind, isTaken: outcome?.ok === true };
    }
    case "drop":
      if (request.winner !== undefined) reportUnmerged(ports, group, request.winner);
      await cohortMembers.drop(group);
      return { kind };
    case "reset": {
      const member = cohortMembers.get(group);
      // The log may have grown since the nodes were queried.
      const { index = Infinity } = member?.remains() ?? {};
      if (member?.isLeaderless === true && index < request.commitIndex)
        member.resetAsSoleVoter(request.commitIndex, index);
      return { kind };
    }
    case "report-again":
      await ports.promiseTable.reportAgain(group);
      return { kind };
    case "check-link": {
      const own = machineHosts(ports.transport.addresses());
      return { kind, isLinked: ports.machineNetwork.isLinked(own) && !ports.discovery.isIsolated };
    }
    case "gather":
      return (ports.discovery.isPartial ? gatherLocated : gatherSurvivingState)(ports, request);
    case "read":
      return readNewest(request);
    default:
      return unreachable(kind);
  }
}

async function waitForFleet(
  { clock, membership, cohortMembers }: RecoveryQueryPorts,
  group: GroupId,
  withinMs: number,
): Promise<void> {
  const end = clock.now() + withinMs;
  while (!membership.isSettled && clock.now() < end && cohortMembers.get(group)?.isLeader === true)
    await pause(clock, settlePauseMs);
}

async function handOver(ports: RecoveryQueryPorts, group: GroupId, to: CohortRecord): Promise<LeaderReply> {
  const { cohortMembers, promiseTable, peers, clock } = ports;
  const member = cohortMembers.get(group);
  const remains = member?.remains();
  const state = remains?.state ?? member?.state;
  const met = { kind: "met", node: peers.self, held: heldOf(promiseTable, to.deployment, group) } as const;
  const requestId = `${handoverPrefix(peers.self, group)}${Math.floor(clock.now())}`;
  if (state === undefined)
    return proposeTo(ports, to, { requestId, change: { ...met, from: { group, specVersion: 0, line: [] } } });
  const { spec, templateHash, pins, status } = state;
  const attempts = [...state.promises.values()]
    .filter(isServing)
    .map(({ id, node }) => ({ promise: id, node }));
  const declared = {
    spec,
    templateHash,
    ...pinsField(pins.get(templateHash)),
    isDeleted: status !== "active",
    ...(state.job && { job: state.job, attempts }),
    ...precedenceFacts(state, isDescendant(to, group)),
  };
  // R10: the winner may have been recovered with this member's uncommitted changes. Merged again, those
  // changes would conflict with the winner's later changes.
  const known = [member?.state, cohortMembers.get(to.group)?.state];
  const isRecovered = state.requests
    .keys()
    .every((id) => known.some((one) => one?.requests.has(id) === true));
  const branch = branchOf(state);
  const committedVersion = remains?.committedVersion ?? branch.specVersion;
  const from = isRecovered ? { ...branch, specVersion: committedVersion } : branch;
  const digest = sha256Hex(canonicalJson([branch.specVersion, spec, templateHash, declared.isDeleted]));
  const handover = { digest, committedVersion };
  return proposeTo(ports, to, {
    requestId: declared.isDeleted ? deletionRequestId(group) : requestId,
    change: { ...met, from, declared, handover },
  });
}

/** Both the members and the directory nodes deliver a lineage's deletion. The common ID makes that one conflict. */
export function deletionRequestId(group: GroupId): string {
  return `deleted/${group.slice(-12)}`;
}
