/**
 * Forwarding of a user's change of a node setting to the node concerned, because each node stores its own
 * settings.
 */
import { advise } from "../../../model/problems/advice-text.ts";
import { errorMessage } from "../../../model/error-message.ts";
import { nodesNamed, type MemberRecord } from "../../../model/fleet/member.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Membership } from "../membership/membership.ts";

export interface RunOnNodePorts {
  readonly membership: Pick<Membership, "allKnownMembers">;
  readonly peers: Peers;
}

export const nodeRequestTimeoutMs = 5_000;

/** `wanted` is the node's name or a prefix of its ID. */
export async function runOnNode<Result>(
  { membership, peers }: RunOnNodePorts,
  wanted: string,
  handlers: { readonly here: () => Promise<Result>; readonly there: (node: string) => Promise<Result> },
): Promise<Outcome<{ readonly member: MemberRecord; readonly response: Result }, Problem>> {
  const found = findMember(membership, wanted);
  if (!found.ok) return found;
  const member = found.value;
  try {
    return ok({
      member,
      response: await (member.id === peers.self ? handlers.here() : handlers.there(member.id)),
    });
  } catch (error) {
    return refused({
      code: "unreachable",
      message: `${member.name} does not respond: ${errorMessage(error)}`,
      next: "a machine must be up to change its settings; its replicas are rescheduled once it is declared dead",
    });
  }
}

export function findMember(
  membership: RunOnNodePorts["membership"],
  wanted: string,
): Outcome<MemberRecord, Problem> {
  const present = membership.allKnownMembers().filter(({ status }) => status !== "left");
  const named = nodesNamed(present, wanted);
  const found = named.length > 0 ? named : present.filter(({ id }) => id.startsWith(wanted));
  const [first, ...others] = found;
  if (first !== undefined && others.length === 0) return ok(first);
  const names = present.map(({ name }) => name).toSorted();
  return refused(
    first === undefined
      ? { code: "not-found", message: `there is no node ${wanted}`, next: `known nodes: ${names.join(", ")}` }
      : {
          code: "invalid-request",
          message: `${found.length} nodes are called ${wanted}`,
          ...advise`use an id prefix from ${{ kind: "list-nodes" }}`,
        },
  );
}
