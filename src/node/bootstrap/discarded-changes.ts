/**
 * Reports discarded changes that no handover carries. The deployment's leader records a conflict if it lacks them
 * (rule R1 in docs/internals/protocols/bootstrap.md, and invariant C12 in docs/internals/protocols/consensus.md).
 */
import { formatSpecChange } from "../../core/cohort/lineages/conflicts.ts";
import { changesIn } from "../../core/cohort/lineages/discarded-changes.ts";
import type { UserChange } from "../../core/cohort/log/commands.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import type { CohortAddress } from "../../core/bootstrap/recovery/protocol.ts";
import { causeText } from "../../model/causes/cause.ts";
import type { LostChange } from "../../model/cohort/conflict.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { pause } from "../../ports/clock.ts";
import { canonicalJson, sha256Hex } from "../../wire/encoding/digest.ts";
import { proposeTo, type ProposingPorts } from "./propose.ts";

/** The cohort may first need a recovery, which can wait for the longest lease. Later attempts are less frequent. */
const quickAttempts = 300;
const retryMs = 2_000;
const lateRetryMs = 30_000;

/** Reports the changes in a log that this node has discarded after a disk rollback. Never rejects. */
export async function reportDiscarded(ports: ProposingPorts, state: CohortState): Promise<void> {
  const requests = changesIn(state);
  if (requests.length === 0) return;
  const discarded = { node: ports.peers.self, requests };
  await report(ports, state, requests.join(), { kind: "hold", epoch: 1, discarded });
}

/** Never rejects. */
export function reportLost(ports: ProposingPorts, cohort: CohortAddress, lost: LostChange): Promise<void> {
  return report(ports, cohort, canonicalJson(lost), { kind: "hold", epoch: 1, lost });
}

/** Reports a creation that has lost to another one, unless both have the same spec. Never rejects. */
export async function reportLostCreation(
  ports: ProposingPorts,
  cohort: CohortAddress,
  { spec, declaredMs, templateHash }: CohortState,
): Promise<void> {
  const winner = await ports.directory.cohortRecordOf(cohort.deployment).catch(() => undefined);
  // The template's hash does not cover fields such as `replicas`. A record lacks a spec that is too large.
  const isDifferent = canonicalJson(winner?.declaration?.spec ?? spec) !== canonicalJson(spec);
  await reportLost(ports, cohort, { ...lostSpec(spec, declaredMs), ...(!isDifferent && { templateHash }) });
}

export function lostSpec(spec: DeploymentSpec, atMs: number): LostChange {
  const cause = causeText("change-discarded", { change: formatSpecChange(spec) });
  return { atMs, cause, helps: [{ kind: "apply", deployment: deploymentName(spec) }] };
}

/** Tries until a leader has the report, because no other copy of the changes may exist. */
async function report(
  ports: ProposingPorts,
  cohort: CohortAddress,
  subject: string,
  change: UserChange,
): Promise<void> {
  const { clock, cohortMembers, directory } = ports;
  // Members that discard the same changes cause one conflict.
  const requestId = `discarded/${sha256Hex(subject).slice(0, 32)}`;
  for (let attempt = 0; !cohortMembers.isClosed; attempt++) {
    const record = await directory.cohortRecordOf(cohort.deployment).catch(() => undefined);
    if (record?.deleted === true) return;
    const reply = await proposeTo(ports, record ?? cohort, { requestId, change }).catch(() => undefined);
    if (reply === "taken") return;
    await pause(clock, attempt < quickAttempts ? retryMs : lateRetryMs);
  }
}
