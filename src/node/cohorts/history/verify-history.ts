/** Fetches a deployment's history from every Raft member, and verifies each. Needs no leader. */
import type { CohortRecord } from "../../../model/cohort/cohort-record.ts";
import { deploymentName } from "../../../model/deployment/spec.ts";
import type { Checkpoint } from "../../../model/history/chain.ts";
import type { Finding, Verification } from "../../../model/history/verification.ts";
import { verifyMemberHistories, type MemberHistory } from "../../../model/history/verify-members.ts";
import type { NodeId } from "../../../model/ids.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { sha256Hex } from "../../../wire/encoding/digest.ts";
import { methods } from "../../../wire/rpc/methods.ts";
import { nodeNameOf } from "../views/deployment-views.ts";
import type { HistoryPorts } from "./history-stream.ts";
import { locatedView } from "../views/located-view.ts";

type Ports = Pick<HistoryPorts, "peers" | "view" | "discovery">;

const timeoutMs = 4_000;

export async function verifyHistory(
  ports: Ports,
  record: CohortRecord,
  against: Checkpoint | undefined,
): Promise<Verification> {
  const { group } = record;
  const responses = new Map<NodeId, Outcome<MemberHistory, Finding>>();
  const fetchFrom = async (nodes: readonly NodeId[]): Promise<readonly MemberHistory[]> => {
    const missing = nodes.filter((node) => !responses.has(node));
    await Promise.all(
      missing.map(async (node) => responses.set(node, await fetchHistory(ports, node, record))),
    );
    return [...responses.values()].flatMap((one) => (one.ok ? one.value : []));
  };
  // The cohort record lists no learners, and may lag behind a change of voters.
  const [newest] = (await fetchFrom(record.voters))
    .filter((one) => one.group === group)
    .toSorted((a, b) => b.count - a.count);
  const voters = newest?.voters ?? record.voters;
  const histories = await fetchFrom([...voters, ...(newest?.learners ?? [])]);
  const absences = [...responses].flatMap(([node, one]): readonly Finding[] =>
    one.ok ? [] : [voters.includes(node) ? one.error : { ...one.error, kind: "note" }],
  );
  return verifyMemberHistories(
    { deployment: deploymentName(record), group, histories, absences },
    against,
    sha256Hex,
  );
}

async function fetchHistory(
  ports: Ports,
  node: NodeId,
  { deployment }: CohortRecord,
): Promise<Outcome<MemberHistory, Finding>> {
  const view = await locatedView(ports, [node]);
  const nodeName = nodeNameOf(view, node);
  const absent = (text: string): Outcome<MemberHistory, Finding> =>
    refused({ kind: "unverified", nodeName, message: `${nodeName} ${text}` });
  const response = await ports.peers
    .call(node, methods.history, { deployment }, timeoutMs)
    .catch(() => undefined);
  if (response === undefined)
    return absent("did not respond; try again when it is back or has been replaced");
  if (response.history === undefined)
    return absent("has no readable copy of the history; see its agent's log");
  return ok({ ...response.history, nodeName });
}
