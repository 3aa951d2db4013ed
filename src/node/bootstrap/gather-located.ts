/** The collection of a cohort's surviving state with a partial view, where no node can call all others. */
import type {
  NodeRemains,
  RecoveryRequest,
  RecoveryResponse,
} from "../../core/bootstrap/recovery/protocol.ts";
import type { NodeId } from "../../model/ids.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { stateIn } from "../cohorts/raft/log-encoding.ts";
import { nodesOf } from "../cohorts/subscriptions.ts";
import { locatedView } from "../cohorts/views/located-view.ts";
import { gatherTimeoutMs, type RecoverCohortPorts } from "./recover-cohort.ts";

/** Queries the voters, and then the nodes that their logs name. */
export async function gatherLocated(
  ports: RecoverCohortPorts,
  { deployment, group, voters }: Extract<RecoveryRequest, { readonly kind: "gather" }>,
): Promise<RecoveryResponse> {
  const { peers, discovery, dataPlaces } = ports;
  const remains: NodeRemains[] = [];
  const silent: NodeId[] = [];
  const suspect: NodeId[] = [];
  const queried = new Set<NodeId>();
  const query = async (node: NodeId): Promise<void> => {
    if (queried.has(node)) return;
    queried.add(node);
    const view = await locatedView(ports, [node]);
    const status = view.member(node)?.status;
    if (status === "suspect") suspect.push(node);
    if (status !== "alive" && view.failed.length === 0) return;
    const response = await peers
      .call(node, methods.remains, { deployment, group }, gatherTimeoutMs)
      .catch(() => {});
    if (response === undefined) return void silent.push(node);
    const { newest, ...rest } = response;
    remains.push({ node, log: newest, ...rest });
    const state = newest && stateIn(newest.state);
    if (state !== undefined) await Promise.all([...state.voters, ...nodesOf(state)].map(query));
  };
  const withData = (await dataPlaces.of(deployment)).map(({ node }) => node);
  await Promise.all([peers.self, ...voters, ...withData].map(query));
  // Without a log, only the learners and the holders themselves know that they have state.
  if (silent.length === 0 && remains.every(({ log }) => log === undefined)) {
    const { rows } = await discovery.query(methods.remains, { deployment });
    await Promise.all(rows.map(({ member }) => query(member.id)));
  }
  // A node that came back meanwhile may have the newest log (invariant A6).
  const lost = queried.difference(new Set(remains.map(({ node }) => node)));
  silent.push(...lost.values().filter((node) => ports.view.member(node)?.status === "alive"));
  return { kind: "gather", remains, silent, suspect };
}
