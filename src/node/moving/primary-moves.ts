/**
 * Moves of replicated volumes. The deployment's leader carries out such a move: it makes the target the
 * secondary, and then swaps the roles. The source node only reports the progress in the shape of a `MoveView`.
 */
import type { MoveRequester } from "../../api/volumes.ts";
import { byField } from "../../model/cohort/event.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import { callNeedsOf, dataVolumesOf } from "../../model/deployment/template.ts";
import type { NodeId } from "../../model/ids.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { storageNeedOf } from "../../model/storage/replication.ts";
import { isOver, type MoveRequest, type MoveView } from "../../model/storage/volume-move.ts";
import type { DeploymentView } from "../../model/views.ts";
import type { Entropy } from "../../ports/entropy.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { nodeNameOf } from "../cohorts/views/deployment-views.ts";
import type { Peers } from "../peers/peers.ts";
import type { NotifyCohortsPorts } from "./notify-cohorts.ts";
import { assertMovable, type PlanningPorts } from "./planning.ts";
import { offerTimeoutMs } from "./targets.ts";
import { locatedView, type LocatingPorts } from "../cohorts/views/located-view.ts";
import { advise } from "../../model/problems/advice-text.ts";
import { secondCopyProblem } from "../../model/problems/copies-diagnosis.ts";
import { isHolder } from "../../model/storage/held-volumes.ts";
import { planHeldMove } from "./held-moves.ts";
import type { Deadline } from "../peers/deadlines.ts";

export interface PrimaryMovesPorts extends LocatingPorts, PlanningPorts, NotifyCohortsPorts {
  readonly peers: Peers;
  readonly entropy: Entropy;
}

interface Tracked {
  readonly name: string;
  readonly replica: number;
  move: MoveView;
}

/** Number of moves that are remembered for their clients. A forgotten move still completes. */
const trackedMax = 64;

export class PrimaryMoves {
  readonly #ports: PrimaryMovesPorts;
  #tracked: readonly Tracked[] = [];

  constructor(ports: PrimaryMovesPorts) {
    this.#ports = ports;
  }

  /** Starts a move to `wanted`, by default to the secondary. Rejects with ProblemError. */
  async begin(
    deployment: DeploymentView,
    request: MoveRequest & MoveRequester,
    wanted: NodeId | undefined,
    deadline: Deadline,
  ): Promise<MoveView> {
    const { peers, entropy } = this.#ports;
    const { namespace, name, spec, homes: dataNodes = [] } = deployment;
    assertMovable(deployment, request);
    const replica = request.replica ?? (dataNodes.length === 1 ? dataNodes[0]?.replica : undefined);
    if (replica === undefined)
      throw new ProblemError({
        code: "invalid-request",
        message: `the replicated volumes of ${deploymentName(deployment)} move one replica at a time`,
        next: "specify which replica to move",
      });
    const to = await this.#target(deployment, replica, wanted);
    const view = await locatedView(this.#ports, [to]);
    const move: MoveView = {
      id: entropy.bytes(8).toHex(),
      namespace,
      volumes: dataVolumesOf(spec.template).map((volume) => `${name}/${volume}`),
      deployments: [{ name, replicas: [replica] }],
      ...(isHolder(deployment) && (await planHeldMove(this.#ports, deployment, request))),
      from: peers.self,
      fromName: nodeNameOf(view, peers.self),
      to,
      toName: nodeNameOf(view, to),
      stage: "preparing",
      sentBytes: 0,
      passes: 0,
    };
    const tracked = { name, replica, move };
    deadline.check();
    await this.#send(tracked, to, request.by, deadline);
    this.#tracked = [...this.#tracked, tracked].slice(-trackedMax);
    return move;
  }

  list(): Promise<MoveView[]> {
    return Promise.all(this.#tracked.map((tracked) => this.#refresh(tracked)));
  }

  /** Returns undefined for an unknown ID. A target that has become the secondary stays the secondary. */
  async cancel(id: string, by: string | undefined, deadline: Deadline): Promise<MoveView | undefined> {
    const tracked = this.#tracked.find(({ move }) => move.id === id);
    if (tracked === undefined) return undefined;
    if (!isOver(await this.#refresh(tracked))) await this.#send(tracked, undefined, by, deadline);
    if ((await this.#refresh(tracked)).stage !== "moved") return tracked.move;
    throw new ProblemError({
      code: "conflict",
      message: `the volume move ${id} has already finished`,
      next: "move the data back",
    });
  }

  async #target(
    { id, spec, copies }: DeploymentView,
    replica: number,
    wanted: NodeId | undefined,
  ): Promise<NodeId> {
    const { peers, view } = this.#ports;
    const slot = copies?.find((one) => one.replica === replica);
    const refuse = (reason: string): ProblemError =>
      new ProblemError({
        code: "unplaceable",
        message: `replica ${replica} of ${deploymentName(spec)} cannot move: ${reason}`,
        next: "choose another node, or change the node or the spec so that the replica fits",
      });
    // A syncing copy is listed after the current copy that it replaces.
    const to =
      wanted ??
      slot?.copies.findLast((copy) => !copy.isPrimary && copy.isNodeUp && copy.state !== "outdated")?.node;
    if (to === undefined) throw refuse(slot?.problem ?? "no running machine has its second copy");
    const target = slot?.copies.find(({ node }) => node === to);
    if (target?.state === "outdated" && slot?.difference?.nodeNames.includes(target.nodeName) === true)
      throw new ProblemError({
        code: "conflict",
        message: `replica ${replica} of ${deploymentName(spec)} cannot move: the copy on ${target.nodeName} differs, and is not overwritten until you choose a copy`,
        ...advise`${{ kind: "inspect", deployment: deploymentName(spec) }} shows how to choose`,
      });
    const request = { deployment: id, count: 1, ...callNeedsOf(spec), ...storageNeedOf(spec, replica, slot) };
    const response = await peers.call(to, methods.call, request, offerTimeoutMs).catch(() => undefined);
    if (response?.kind === "offer") return to;
    throw refuse(`${nodeNameOf(view, to)}: ${response?.refusal.detail ?? "does not respond"}`);
  }

  async #send(
    { name, replica, move }: Tracked,
    to: NodeId | undefined,
    by: string | undefined,
    deadline: Deadline,
  ): Promise<void> {
    const options = {
      requestId: `move/${move.id}/${to === undefined ? "stayed" : "moving"}`,
      ...byField(by),
      isGivenUp: async () => deadline.leftMs <= 0,
    };
    const change = { kind: "move-primary", replica, ...omitUndefined({ to }) } as const;
    const outcome = await this.#ports.change({ namespace: move.namespace, name }, options, change);
    if (!outcome.ok) throw new ProblemError(outcome.error);
  }

  async #refresh(tracked: Tracked): Promise<MoveView> {
    if (isOver(tracked.move)) return tracked.move;
    const { reason: _reason, ...move } = tracked.move;
    const found = await this.#ports.deployments.inspect({ namespace: move.namespace, name: tracked.name });
    if (found.ok && found.value.freshness.source === "steward")
      tracked.move = { ...move, ...progressOf(found.value, tracked) };
    else if (!found.ok && found.error.code === "not-found")
      tracked.move = { ...move, stage: "given-up", reason: "the deployment was deleted" };
    return tracked.move;
  }
}

function progressOf(
  { copies, replicas, desired }: DeploymentView,
  { replica, move }: Tracked,
): Pick<MoveView, "stage" | "reason"> {
  const slot = copies?.find((one) => one.replica === replica);
  const target = slot?.copies.find(({ node }) => node === move.to);
  if (target?.isPrimary === true) return { stage: "moved" };
  if (slot?.moveTo !== move.to && slot?.difference !== undefined && target?.state !== "current")
    return { stage: "given-up", reason: "the two copies differ; choose one of them first" };
  if (slot?.moveTo !== move.to)
    return {
      stage: "given-up",
      reason: slot?.problem ?? `the move was cancelled, or ${move.toName} cannot run the replica`,
    };
  if (replica >= desired)
    return { stage: "given-up", reason: "the replica was stopped; the move continues when it starts" };
  if (target?.state !== "current")
    return { stage: "waiting", reason: secondCopyProblem(slot) ?? `the copy on ${move.toName} is syncing` };
  const isServing = replicas.some(
    (one) => one.replica === replica && one.node === move.from && one.phase !== "releasing",
  );
  return { stage: isServing ? "preparing" : "stopping" };
}
