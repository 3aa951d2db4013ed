/**
 * Recovery after quorum loss. Collects a cohort's surviving state, merges it, and bootstraps a new cohort
 * from the result.
 */
import { formatCause } from "../../format/event-cause.ts";
import type { WriteResponse } from "../../api/writes.ts";
import { applyCommand } from "../../core/cohort/log/apply.ts";
import { recordWithDeclaration } from "../../core/cohort/cohort-record.ts";
import { withHeldAttempts } from "../../core/cohort/jobs/joined-runs.ts";
import { withFrozenRuns } from "../../core/cohort/jobs/recovery.ts";
import { declaredState, restoreChangeOf } from "../../core/cohort/lineages/declared-state.ts";
import { withDefaultLeases, withoutLeases } from "../../core/cohort/lineages/recovered-state.ts";
import { longestLeaseMs, type CohortState } from "../../core/cohort/state.ts";
import type {
  RecoveryResponse,
  SurvivingState,
  NodeRemains,
  RecoveryRequest,
} from "../../core/bootstrap/recovery/protocol.ts";
import { lacksDeclared } from "../../model/cohort/ancestry.ts";
import { defined } from "../../model/assert.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { NodeId } from "../../model/ids.ts";
import { type Outcome, ok } from "../../model/outcome.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { stateIn } from "../cohorts/raft/log-encoding.ts";
import type { Fork } from "../../core/cohort/lineages/recovered-state.ts";
import { bootstrapCohort, type BootstrapPorts } from "./bootstrap-node.ts";
import { recoveryCause, type NamingPorts } from "./recovery-messages.ts";
import { recoverVolumes } from "./recover-volumes.ts";
import { usesLeases } from "../../core/cohort/leader/leases.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import { locatedView } from "../cohorts/views/located-view.ts";

export interface RecoverCohortPorts extends BootstrapPorts, Pick<NamingPorts, "view"> {}

/** Maximum number of live nodes to query, in addition to the voters. */
const queriedMax = 256;
export const gatherTimeoutMs = 1_500;

export async function gatherSurvivingState(
  { peers, fleet, logger }: RecoverCohortPorts,
  { deployment, group, voters }: Extract<RecoveryRequest, { readonly kind: "gather" }>,
): Promise<RecoveryResponse> {
  const nodesToQuery = () => fleet().alive.filter(({ id }, at) => at < queriedMax || voters.includes(id));
  const queried = nodesToQuery();
  const calls = peers.callEach(
    queried.map(({ id }) => id),
    methods.remains,
    { deployment, group },
    gatherTimeoutMs,
  );
  const remains: NodeRemains[] = [];
  const silent: NodeId[] = [];
  const responses = queried.map(async ({ id: node, name }, at) => {
    try {
      const { newest, ...rest } = await defined(calls[at], "a call for each machine");
      remains.push({ node, log: newest, ...rest });
    } catch (error) {
      logger.info(
        "a machine did not report its state of a deployment; recovery after quorum loss waits for it",
        {
          machine: name,
          error: String(error),
        },
      );
      silent.push(node);
    }
  });
  await Promise.all(responses);
  // A node that came back during the queries counts as unresponsive, not as lost, because its log may be the
  // newest. Recovery needs a response from every live node (invariant A6 in
  // docs/internals/protocols/bootstrap.md).
  for (const { id } of nodesToQuery()) if (!queried.some((node) => node.id === id)) silent.push(id);
  return { kind: "gather", remains, silent, suspect: fleet().suspect.map(({ id }) => id) };
}

export function readNewest({
  record,
  newest,
}: Extract<RecoveryRequest, { readonly kind: "read" }>): RecoveryResponse {
  const state = stateIn(newest.state);
  const isExclusive = usesLeases(withDeclared(state, record, newest.node));
  return { kind: "read", known: recordWithDeclaration(state), isExclusive, leaseMs: longestLeaseMs(state) };
}

export async function recoverCohort(
  ports: RecoverCohortPorts,
  left: SurvivingState,
  isAutomatic: boolean,
): Promise<Outcome<WriteResponse, Problem>> {
  const { record, newest, remains } = left;
  const isUpgraded = ports.discovery.behind(7).length === 0;
  const known =
    newest === undefined
      ? defined(declaredState(record, isUpgraded), "the spec in the cohort record")
      : withRuns(stateIn(newest.state), record, newest.node);
  const named = {
    ...ports,
    view: await locatedView(ports, [...left.voters, ...remains.map(({ node }) => node)]),
  };
  const adopted = withAdoptedReplicas(
    withEpoch(isUpgraded ? withFrozenRuns(known) : known, left),
    remains,
    isUpgraded,
  );
  const volumes = await recoverVolumes(named, adopted, left, isAutomatic);
  if (!volumes.ok) return volumes;
  const { state: kept, notes } = volumes.value;
  const stamp = { atMs: Math.round(ports.clock.wallMs()), actor: ports.peers.self };
  const released = isAutomatic && usesLeases(kept) ? withoutLeases(kept, stamp) : kept;
  const state = left.areLeasesExpired === true ? withDefaultLeases(released) : released;
  const { spec, templateHash, epoch, deployment } = state;
  const cause = recoveryCause(named, left);
  const outcome = await bootstrapCohort(ports, {
    deployment,
    spec,
    templateHash,
    epoch: epoch + 1,
    offerResults: undefined,
    requestId: "anew",
    mayWait: true,
    hasBegun: true,
    left: { state, cause, fork: forkOf(ports, left) },
  });
  if (outcome.ok)
    ports.logger.info("recovered after quorum loss", {
      deployment: deploymentName(record),
      cause: formatCause({ kind: "founded", cause }),
    });
  return outcome.ok ? ok({ ...outcome.value, notes: [...notes, ...outcome.value.notes] }) : outcome;
}

function forkOf({ ancestors }: RecoverCohortPorts, { newest, record, lost }: SurvivingState): Fork {
  const recorded = record.declaration?.specVersion ?? 0;
  // The lost voters may replace the uncommitted versions (rule R10). After a restart, the cohort record may know
  // of a later commit than the log.
  if (newest?.committedVersion !== undefined)
    return { specVersion: Math.max(newest.committedVersion, recorded) };
  // Taking the spec from the record uses up the next number, which the lost voters may give to another spec.
  const isFromRecord = newest !== undefined && recorded > stateIn(newest.state).specVersion;
  return {
    ...(isFromRecord && { specVersion: recorded }),
    ...(lost.some((node) => ancestors.hasSeenDie(node)) && { isComplete: true }),
  };
}

/**
 * Returns the stamp of a command that only the recovering node applies. The request ID names the lost group, because
 * a state keeps the IDs of earlier recoveries, and skips a command with a known ID.
 */
function stampOf({ group, declaredMs }: CohortState, name: string, actor: NodeId) {
  return { atMs: declaredMs, actor, proposal: 0, requestId: `${name}/${group.slice(-12)}` };
}

/** Returns the state with the `hold` entry that the lost leader would have committed (rule R4). */
function withEpoch(state: CohortState, { hold }: SurvivingState): CohortState {
  if (hold === undefined) return state;
  const stamp = stampOf(state, `hold/${hold.epoch}`, state.founder);
  return applyCommand(state, { ...hold, ...stamp }, state.index + 1, sha256Hex).state;
}

/** Returns the state, updated with any newer spec from the cohort record. */
function withDeclared(state: CohortState, record: CohortRecord, node: NodeId): CohortState {
  if (!lacksDeclared(state, record)) return state;
  const stamp = stampOf(state, "declared", node);
  const restoreCommand = { ...restoreChangeOf(record, node), ...stamp, comparesSettings: true } as const;
  return applyCommand(state, restoreCommand, state.index + 1, sha256Hex).state;
}

/** Like `withDeclared`, and also adds the job runs that only the cohort record has. */
function withRuns(state: CohortState, record: CohortRecord, node: NodeId): CohortState {
  const job = record.group === state.group ? record.declaration?.job : undefined;
  const declared = withDeclared(state, record, node);
  return job !== undefined && job.revision > (state.job?.revision ?? 0) ? { ...declared, job } : declared;
}

/** Adopts the replicas on live nodes, so that they keep running there. */
function withAdoptedReplicas(
  state: CohortState,
  remains: readonly NodeRemains[],
  isUpgraded: boolean,
): CohortState {
  let next = remains.reduce((known, { node, held }) => withHeldAttempts(known, node, held), state);
  for (const { node, held } of remains) {
    const from = { group: state.group, specVersion: 0, line: [] };
    const stamp = stampOf(state, `held/${node}`, node);
    if (held.length > 0)
      next = applyCommand(
        next,
        {
          kind: "met",
          addsSlots: true,
          ...(isUpgraded && { keepsAttempts: true }),
          node,
          from,
          held,
          ...stamp,
        },
        next.index + 1,
        sha256Hex,
      ).state;
  }
  return next;
}
