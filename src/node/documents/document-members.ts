/** Reading of documents from the members of a cohort: both sides of the RPC `cohort.documents`. */
import type * as v from "valibot";
import type { CohortState } from "../../core/cohort/state.ts";
import type { CohortRecord } from "../../model/cohort/cohort-record.ts";
import type { VersionDocument } from "../../model/deployment/template-document.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { storedDocumentOf } from "../../model/storage/document-cohort.ts";
import type { Clock } from "../../ports/clock.ts";
import { methods } from "../../wire/rpc/methods.ts";
import type { CohortMembers } from "../cohorts/cohort-members.ts";
import { failedCall } from "../cohorts/routing/change-request.ts";
import { callLeaderPatiently } from "../cohorts/routing/patient-read.ts";
import { mayRespond } from "../cohorts/views/deployment-views.ts";
import type { Peers } from "../peers/peers.ts";
import { locatedView, type LocatingPorts } from "../cohorts/views/located-view.ts";

export interface DocumentMembersPorts extends LocatingPorts {
  readonly clock: Clock;
  readonly peers: Peers;
  readonly cohortMembers: CohortMembers;
}

type Request = v.InferOutput<typeof methods.readDocuments.request>;
type Response = v.InferOutput<typeof methods.readDocuments.response>;
export type Part = Request["part"];
export type MemberRead = Extract<Response, { readonly kind: "read" }> & { readonly isStale: boolean };

/** Long enough to transfer the largest document at 5 Mbit/s. */
const transferTimeoutMs = 4_000;

export function serveDocumentReads({ peers, cohortMembers }: DocumentMembersPorts): void {
  peers.handle(methods.readDocuments, async (_from, { group, part, isStale }): Promise<Response> => {
    const member = cohortMembers.get(group);
    const isConfirmed = !isStale && (await member?.confirmRead()) === true;
    // A stale read includes uncommitted entries, as recovery does: a lost leader may have acknowledged them.
    const state = isStale ? member?.remains()?.state : member?.state;
    if (member === undefined || state === undefined) return { kind: "unknown-group" };
    const read = {
      kind: "read",
      isDeleted: state.status !== "active",
      specVersion: state.specVersion,
      epoch: state.epoch,
    } as const;
    if (read.isDeleted) return read;
    if (!isStale && !isConfirmed)
      return { kind: "not-steward", ...omitUndefined({ steward: member.leader }) };
    if (part === "versions") return { ...read, versions: versionDocumentsOf(state) };
    const document = storedDocumentOf(state.spec);
    if (document === undefined) return read;
    return { ...read, document: part === "content" ? document : { ...document, content: "" } };
  });
}

function versionDocumentsOf(state: CohortState): VersionDocument[] {
  const { version = 1, former = [] } = state.rollout ?? {};
  const current = { version, templateHash: state.templateHash, template: state.spec.template };
  return [...former, current].flatMap(({ version, templateHash, template: { document } }) =>
    document === undefined ? [] : [{ version, templateHash, document }],
  );
}

/**
 * Reads from the leader, or else from the newest member. Returns undefined if no member responds. Calls
 * `onForgotten` if every voter has responded that it does not know the cohort.
 */
export async function readFromCohort(
  ports: DocumentMembersPorts,
  record: CohortRecord,
  part: Part,
  onForgotten?: () => void,
): Promise<MemberRead | undefined> {
  const { peers } = ports;
  const view = await locatedView(ports, record.voters);
  const call = async (node: NodeId, timeoutMs: number, isStale = false) => {
    const request = { group: record.group, part, isStale };
    const response = await peers.call(node, methods.readDocuments, request, timeoutMs).catch(failedCall);
    return response.kind === "read" ? ({ kind: "done", value: { ...response, isStale } } as const) : response;
  };
  const voters = ports.cohortMembers.get(record.group)?.state?.voters ?? record.voters;
  // A cohort record omits the spec only if the spec is large.
  const isLarge = part !== "metadata" && record.declaration === undefined;
  const current = await callLeaderPatiently({ ...ports, view }, { ...record, voters }, (node, timeoutMs) =>
    call(node, isLarge ? transferTimeoutMs : timeoutMs),
  );
  if (current?.ok === true) return current.value;
  if (voters.every((node) => current?.error.tried.get(node) === "unknown-group")) onForgotten?.();
  const members = new Set([
    peers.self,
    ...[...voters, ...record.voters].filter((node) => mayRespond(view, node)),
  ]);
  const responses = await Promise.all([...members].map((node) => call(node, transferTimeoutMs, true)));
  return responses
    .flatMap((response) => (response.kind === "done" ? [response.value] : []))
    .sort((a, b) => Number(b.isDeleted) - Number(a.isDeleted) || b.specVersion - a.specVersion)[0];
}
