/**
 * Lookup of the machine that a user wants to forget (remove from the fleet permanently), with the check that
 * forgetting it is allowed. Pure.
 */
import { advise } from "../../../model/problems/advice-text.ts";
import { idPattern, shortId, type NodeId } from "../../../model/ids.ts";
import { nodesNamed, type MemberRecord } from "../../../model/fleet/member.ts";
import { ok, refused, type Outcome } from "../../../model/outcome.ts";
import type { Problem } from "../../../model/problems/problem.ts";

interface Named {
  readonly id: NodeId;
  readonly name: string;
}

export interface KnownNodes {
  readonly self: NodeId;
  readonly members: readonly MemberRecord[];
  /** All nodes that may come back, including those that the membership protocol has dropped. */
  readonly acquaintances: readonly Named[];
  readonly forgotten: readonly Named[];
}

/** `wanted` is a name or a prefix of an ID. */
export function nodeToForget(wanted: string, known: KnownNodes): Outcome<Named, Problem> {
  const { self, members, acquaintances, forgotten } = known;
  const isForgotten = (id: NodeId): boolean => forgotten.some((one) => one.id === id);
  const present = acquaintances.filter(({ id }) => !isForgotten(id));
  const found = [present, forgotten].map((list) => matching(wanted, list)).find((list) => list.length > 0);
  const [first, ...others] = found ?? [];
  if (first === undefined) {
    if (idPattern.test(wanted)) return ok({ id: wanted, name: shortId(wanted) });
    const names = present.map(({ name }) => name).toSorted();
    return refused({
      code: "not-found",
      message: `there is no node ${wanted}`,
      next: `known nodes: ${names.join(", ")}; for any other node, give its full id`,
    });
  }
  if (others.length > 0)
    return refused({
      code: "invalid-request",
      message: `${others.length + 1} nodes are called ${wanted}`,
      ...advise`use an id prefix from ${{ kind: "list-nodes" }}`,
    });
  const { id, name } = first;
  if (id === self)
    return refused({
      code: "conflict",
      message: `${name} received this request and cannot forget itself`,
      ...advise`remove ${name} from the fleet permanently with ${{ kind: "leave", nodeName: name }}`,
    });
  const status = members.find((member) => member.id === id)?.status;
  if (isForgotten(id) || (status !== "alive" && status !== "suspect")) return ok(first);
  return refused({
    code: "conflict",
    message: `cannot forget the node: ${name} is ${status === "alive" ? "up and still a member of the fleet" : "suspect, so it may still be up"}`,
    ...(status === "alive"
      ? advise`run ${{ kind: "leave", nodeName: name }} on that machine to remove it permanently; if you do not control the machine, disconnect it from the network first`
      : advise`run the command again when ${{ kind: "list-nodes" }} shows it as dead`),
  });
}

function matching(wanted: string, nodes: readonly Named[]): readonly Named[] {
  const named = nodesNamed(nodes, wanted);
  return named.length > 0 ? named : nodes.filter(({ id }) => id.startsWith(wanted));
}
