/**
 * Forwarding of a user's change of a node setting to the node concerned, because each node stores its own
 * settings.
 */
import { advise } from "../../../model/problems/advice-text.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { isUp, nodesNamed, type MemberRecord } from "../../../model/fleet/member.ts";
import { isCalled } from "../../../model/fleet/member-filter.ts";
import { rangeOfPrefix } from "../../../model/fleet/ring.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import { ProblemError, type Problem } from "../../../model/problems/problem.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Discovery, Rows } from "../discovery/discovery.ts";
import { checkClient, failedChange } from "../../peers/deadlines.ts";
import type { WaitingClient } from "../../../api/writes.ts";

export interface RunOnNodePorts {
  readonly discovery: Pick<Discovery, "isPartial" | "list">;
  readonly peers: Peers;
}

export const nodeRequestTimeoutMs = 5_000;
const listedIdsMax = 10;

/** `wanted` is the node's name or a prefix of its ID. */
export async function runOnNode<Result>(
  { discovery, peers }: RunOnNodePorts,
  wanted: string,
  handlers: { readonly here: () => Promise<Result>; readonly there: (node: string) => Promise<Result> },
  client: WaitingClient,
): Promise<Outcome<{ readonly member: MemberRecord; readonly response: Result }, Problem>> {
  const found = await findMember(discovery, wanted).catch((error: unknown) => {
    if (error instanceof ProblemError) return refused(error.problem);
    throw error;
  });
  if (!found.ok) return found;
  const member = found.value;
  await checkClient(client);
  try {
    return ok({
      member,
      response: await (member.id === peers.self ? handlers.here() : handlers.there(member.id)),
    });
  } catch (error) {
    const problem: Problem = {
      code: "unreachable",
      message: `${member.name} does not respond: ${errorMessage(error)}`,
      next: "a machine must be up to change its settings; its replicas are rescheduled once it is declared dead",
    };
    return refused(
      failedChange(error, problem, advise`check its settings with ${{ kind: "list-nodes" }} once it is up`),
    );
  }
}

/**
 * Resolves a node's name or ID prefix. A query that missed a part of the fleet never results in `not-found`.
 * Rejects as `Discovery.list` does.
 */
export async function findMember(
  discovery: RunOnNodePorts["discovery"],
  wanted: string,
  statuses: readonly MemberRecord["status"][] = ["alive", "suspect", "dead"],
): Promise<Outcome<MemberRecord, Problem>> {
  const { isPartial } = discovery;
  const { rows, coverage } = await (isPartial
    ? membersNamed(discovery, wanted, statuses)
    : discovery.list({ statuses }));
  const named = isPartial ? nameOwners(rows, wanted) : nodesNamed(rows, wanted);
  const found = named.length > 0 ? named : rows.filter(({ id }) => id.startsWith(wanted));
  const [first] = found;
  if (found.length > 1) {
    const ids = found.slice(0, listedIdsMax).map(({ id }) => id);
    return refused({
      code: "invalid-request",
      message: `${found.length} nodes are called ${wanted}${isPartial ? `: ${ids.join(", ")}` : ""}`,
      ...advise`use an id prefix from ${{ kind: "list-nodes" }}`,
    });
  }
  if (first !== undefined) return ok(first);
  if (coverage < 1) {
    const message = `the node ${wanted} was not found, but a part of the fleet did not respond`;
    return refused({ code: "unreachable", message, next: "try again in a few seconds" });
  }
  const names = rows.map(({ name }) => name).toSorted();
  const advice = isPartial
    ? advise`${{ kind: "list-nodes" }} lists the nodes`
    : { next: `known nodes: ${names.join(", ")}` };
  return refused({ code: "not-found", message: `there is no node ${wanted}`, ...advice });
}

/** Returns the members with this name, or else with this ID prefix. A whole ID needs no fleet-wide query. */
export async function membersNamed(
  discovery: Pick<Discovery, "list">,
  wanted: string,
  statuses?: readonly MemberRecord["status"][],
): Promise<Rows<MemberRecord>> {
  const byId = { statuses, range: rangeOfPrefix(wanted) };
  const named = await discovery.list(/^[0-9a-f]{32}$/.test(wanted) ? byId : { statuses, name: wanted });
  // A short name such as `db` is also an ID prefix, and its owner may be among the nodes that were missed.
  const isNoName = named.rows.length === 0 && (named.coverage === 1 || wanted.length >= 8);
  return isNoName && /^[0-9a-f]{1,31}$/.test(wanted) ? discovery.list(byId) : named;
}

/** Returns the members with this name. A live member takes the name from a dead one, as in a full view. */
function nameOwners(members: readonly MemberRecord[], name: string): readonly MemberRecord[] {
  const called = members.filter((member) => isCalled(member, name));
  const live = called.filter(isUp);
  return live.length > 0 ? live : called;
}
