/**
 * Reports discarded changes that no handover carries. The deployment's leader records a conflict if it lacks them
 * (rule R1 in docs/internals/protocols/bootstrap.md, and invariant C12 in docs/internals/protocols/consensus.md).
 */
import { formatSpecChange } from "../../core/cohort/lineages/conflicts.ts";
import { changesIn } from "../../core/cohort/lineages/discarded-changes.ts";
import type { CohortState } from "../../core/cohort/state.ts";
import type { CohortAddress } from "../../core/bootstrap/recovery/protocol.ts";
import { causeText } from "../../model/causes/cause.ts";
import { specChecksumOf, type LostChange } from "../../model/cohort/conflict.ts";
import { deploymentName, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { documentNameField } from "../../model/storage/document-cohort.ts";
import { pause } from "../../ports/clock.ts";
import { canonicalJson } from "../../model/canonical-json.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import type { DiscardedChange, Report } from "../fleet/discarded-list.ts";
import { proposeTo, type ProposingPorts } from "./propose.ts";

/** The cohort may first need a recovery, which can wait for the longest lease. Later attempts are less frequent. */
const quickAttempts = 300;
/** A report that is taken soon, or that finds no difference, raises no warning. */
const quietAttempts = 4;
const retryMs = 2_000;
const lateRetryMs = 30_000;

/** Reports the changes in a log that this node has discarded after a disk rollback. */
export function reportDiscarded(ports: ProposingPorts, state: CohortState): void {
  const requests = changesIn(state);
  if (requests.length === 0) return;
  const change = { kind: "hold", epoch: 1, discarded: { node: ports.peers.self, requests } } as const;
  report(ports, state.spec, requests.join(), { cohort: addressOf(state), change });
}

export function reportLost(
  ports: ProposingPorts,
  spec: DeploymentSpec,
  cohort: CohortAddress,
  lost: LostChange,
): void {
  const change = { kind: "hold", epoch: 1, lost } as const;
  report(ports, spec, canonicalJson(lost), { cohort: addressOf(cohort), change });
}

/** Reports a creation that has lost to another one, unless both have the same spec. */
export function reportLostCreation(ports: ProposingPorts, state: CohortState): void {
  const { spec, declaredMs } = state;
  reportLost(ports, spec, state, { ...lostSpec(spec, declaredMs), specChecksum: specChecksumOf(spec) });
}

/** Raises the machine's warning for a change that no leader can record. */
export function keepDiscarded({ discardedList }: ProposingPorts, { group, index, spec }: CohortState): void {
  discardedList.add({ id: `${group}/${index}`, ...namesOf(spec) });
}

export function lostSpec(spec: DeploymentSpec, atMs: number): LostChange {
  const cause = causeText("change-discarded", { change: formatSpecChange(spec) });
  return { atMs, cause, helps: [{ kind: "apply", deployment: deploymentName(spec) }] };
}

function report(ports: ProposingPorts, spec: DeploymentSpec, subject: string, request: Report): void {
  // Members that discard the same changes cause one conflict.
  const id = `discarded/${sha256Hex(`${deploymentName(spec)} ${subject}`).slice(0, 32)}`;
  const entry = { id, ...namesOf(spec), report: request };
  if (ports.discardedList.add(entry)) void sendReport(ports, entry);
}

/** Tries until a leader has the report, because no other copy of the changes may exist. Never rejects. */
export async function sendReport(
  ports: ProposingPorts,
  { id, report: request }: DiscardedChange,
): Promise<void> {
  const { clock, cohortMembers, directory, discardedList } = ports;
  if (request === undefined) return;
  for (let attempt = 0; discardedList.open.some((one) => one.id === id); attempt++) {
    const record = await directory.cohortRecordOf(request.cohort.deployment).catch(() => undefined);
    if (cohortMembers.isClosed) return;
    if (record?.deleted === true) return discardedList.show(id);
    const proposal = { requestId: id, change: request.change };
    const reply = await proposeTo(ports, record ?? request.cohort, proposal).catch(() => undefined);
    if (reply === "taken") return discardedList.remove(id);
    if (attempt >= quietAttempts) discardedList.show(id);
    await pause(clock, attempt < quickAttempts ? retryMs : lateRetryMs);
  }
}

function addressOf({ deployment, group, voters }: CohortAddress): CohortAddress {
  return { deployment, group, voters };
}

export function namesOf(spec: DeploymentSpec): Omit<DiscardedChange, "id"> {
  return { namespace: spec.namespace, name: spec.name, ...documentNameField(spec) };
}
