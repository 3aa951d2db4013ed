/**
 * The API for volume moves. The node that receives a request forwards it to the source node, which has the
 * data.
 */
import type { MoveRequester, MovesApi } from "../../api/volumes.ts";
import { isRevocable, type Departure } from "../../core/moving/departure.ts";
import { advise } from "../../model/problems/advice-text.ts";
import { joined } from "../../format/counting.ts";
import { errorMessage } from "../../model/error-message.ts";
import { byField } from "../../model/cohort/event.ts";
import { shortId, type NodeId } from "../../model/ids.ts";
import { nodesNamed, type MemberRecord } from "../../model/fleet/member.ts";
import {
  formatVolumeName,
  type MoveSet,
  type Move,
  type MoveRequest,
  type MovesView,
  type MoveView,
  type MoveSetVolume,
} from "../../model/storage/volume-move.ts";
import { refused, type Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem, outcomeOf } from "../../model/problems/problem.ts";
import { unknownProblem } from "../../model/deployment/listed-deployment.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import type { Entropy } from "../../ports/entropy.ts";
import { TransportError } from "../../ports/transport.ts";
import type { VolumeCopier } from "../../ports/volume-copier.ts";
import { methods } from "../../wire/rpc/methods.ts";
import { nodeNameOf } from "../cohorts/views/deployment-views.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import { findMember } from "../fleet/node-settings/run-on-node.ts";
import { rangeOfPrefix } from "../../model/fleet/ring.ts";
import type { Departures } from "./departures.ts";
import type { LedgerLane } from "./ledger-lane.ts";
import { planMove, type Plan } from "./planning.ts";
import { candidatesFor, offerTimeoutMs, compareOffers, offersOf, type TargetPorts } from "./targets.ts";
import { usesCopies } from "../../model/storage/replication.ts";
import { PrimaryMoves, type PrimaryMovesPorts } from "./primary-moves.ts";
import { locatedView } from "../cohorts/views/located-view.ts";
import { unreachableIn } from "../fleet/listings.ts";
import { withLeadingHolder } from "./held-moves.ts";
import { failedChange, type Deadline } from "../peers/deadlines.ts";

export interface MoveRequestsPorts extends PrimaryMovesPorts, TargetPorts {
  readonly ledger: LedgerLane;
  readonly departures: Departures;
  readonly viewOf: (departure: Departure) => MoveView;
  readonly copier: Pick<VolumeCopier, "sizeOf">;
  readonly entropy: Entropy;
  readonly discovery: Discovery;
}

/** The timeout is long because the source measures the volumes and queries candidate nodes. */
const beginTimeoutMs = 25_000;
/** Maximum number of candidate nodes to query when the user names no target. */
const candidatesMax = 32;

export class MoveRequests implements MovesApi {
  readonly #ports: MoveRequestsPorts;
  readonly #primaries: PrimaryMoves;
  readonly #checks: ((volume: MoveSetVolume) => void)[] = [];

  constructor(ports: MoveRequestsPorts) {
    this.#ports = ports;
    this.#primaries = new PrimaryMoves(ports);
    const { peers, ledger, viewOf } = ports;
    peers.handle(methods.beginMove, (_from, request, deadline) => outcomeOf(this.#begin(request, deadline)));
    peers.handle(methods.cancelMove, (_from, { id, by }, deadline) =>
      outcomeOf(this.#cancel(id, by, deadline)),
    );
    ports.discovery.serve(methods.moves, ({ moves }) => moves.length > 0);
    peers.handle(methods.moves, async () => ({
      moves: [
        ...(await ledger.seen(({ departures }) => [...departures.values()].map(viewOf))),
        ...(await this.#primaries.list()),
      ],
    }));
  }

  /** Adds a check that throws ProblemError if a plain volume must not move now. */
  addCheck(check: (volume: MoveSetVolume) => void): void {
    this.#checks.push(check);
  }

  async begin(
    { from, ...given }: MoveRequest,
    { isGivenUp, ...asker }: MoveRequester,
  ): Promise<Outcome<MoveView, Problem>> {
    const redirected = await outcomeOf(withLeadingHolder(this.#ports, given));
    if (!redirected.ok) return redirected;
    const request = redirected.value;
    const source = await outcomeOf(this.#sourceOf(request));
    if (!source.ok) return source;
    if (from !== undefined && from !== source.value) {
      const [is, wanted] = [source.value, from].map((node) => nodeNameOf(this.#ports.view, node));
      const message = `the current data of ${request.namespace}/${request.name ?? request.volume} is on node ${is}, not on ${wanted}`;
      return refused({ code: "not-found", message });
    }
    return this.#callSource(source.value, (node) =>
      this.#ports.peers.call(node, methods.beginMove, { ...request, ...asker }, beginTimeoutMs, {
        isGivenUp,
      }),
    );
  }

  async cancel(
    { from, id }: Parameters<MovesApi["cancel"]>[0],
    { by, isGivenUp }: MoveRequester,
  ): Promise<Outcome<MoveView, Problem>> {
    if ((await this.#ports.discovery.locate(from)).kind === "absent") return refused(noMove(id));
    return this.#callSource(from, (node) =>
      this.#ports.peers.call(node, methods.cancelMove, { id, ...byField(by) }, offerTimeoutMs, { isGivenUp }),
    );
  }

  async list(from?: NodeId): Promise<MovesView> {
    const selection = { range: rangeOfPrefix(from ?? ""), timeoutMs: offerTimeoutMs };
    const result = await this.#ports.discovery.query(methods.moves, {}, selection);
    const rest = result.isTruncated ? ["machines beyond the row limit"] : [];
    const found = result.rows.flatMap(({ response }) => response.moves);
    // A source with a partial view knows the target's name only during the move.
    const unnamed = new Set(found.flatMap(({ to, toName }) => (toName === shortId(to) ? to : [])));
    const view = await locatedView(this.#ports, [...unnamed]);
    const moves = found.map((move) =>
      unnamed.has(move.to) ? { ...move, toName: nodeNameOf(view, move.to) } : move,
    );
    return { moves, unreachable: [...unreachableIn(result), ...rest] };
  }

  async #callSource(
    node: NodeId,
    call: (node: NodeId) => Promise<Outcome<MoveView, Problem>>,
  ): Promise<Outcome<MoveView, Problem>> {
    try {
      return await call(node);
    } catch (error) {
      if (!(error instanceof TransportError)) throw error;
      const name = nodeNameOf(this.#ports.view, node);
      const message = `node ${name}, the source of the volume move, does not respond: ${error.message}`;
      const problem: Problem = {
        code: "unreachable",
        message,
        next: `run the command again when ${name} is up`,
      };
      return refused(failedChange(error, problem, { next: `list the moves when ${name} is up` }));
    }
  }

  async #sourceOf({ namespace, name, replica, volume }: MoveRequest): Promise<NodeId> {
    const { deployments, volumeLocations } = this.#ports;
    const none = (what: string): ProblemError =>
      new ProblemError({
        code: "not-found",
        message: what,
        ...advise`${{ kind: "list-volumes" }} lists the volumes of all nodes`,
      });
    if (name === undefined) {
      const location = await volumeLocations.of(`${namespace}/${volume}`);
      if (location?.isMade !== true) throw none(`namespace ${namespace} has no shared volume ${volume}`);
      return location.node;
    }
    const found = await deployments.inspect({ namespace, name });
    if (!found.ok) throw new ProblemError(found.error);
    const locations = (found.value.homes ?? []).filter(
      (location) => location.replica === (replica ?? location.replica),
    );
    const [first] = locations;
    if (first === undefined && found.value.freshness.source !== "steward")
      throw new ProblemError(unknownProblem(found.value, "the location of its data is unknown"));
    if (first === undefined)
      throw none(
        `${replica === undefined ? "" : `replica ${replica} of `}${namespace}/${name} has no data in a volume`,
      );
    if (locations.every(({ node }) => node === first.node)) return first.node;
    throw new ProblemError({
      code: "invalid-request",
      message: `${namespace}/${name} has data on ${joined(locations.map(({ nodeName }) => nodeName))}, but a volume move can have only one source node`,
      next: "specify which replica to move",
    });
  }

  async #begin({ by, ...request }: MoveRequest & MoveRequester, deadline: Deadline): Promise<MoveView> {
    const { peers, ledger, departures, entropy, copier } = this.#ports;
    const wanted = request.to === undefined ? undefined : await this.#findTarget(request.to);
    const { namespace, name } = request;
    const found = name === undefined ? undefined : await this.#ports.deployments.inspect({ namespace, name });
    if (found?.ok === true && usesCopies(found.value))
      return this.#primaries.begin(found.value, { ...request, ...byField(by) }, wanted?.id, deadline);
    const plan = await planMove(this.#ports, request, peers.self);
    const { cargo: moveSet } = plan;
    const running = this.#existingMove(moveSet, wanted);
    if (running !== undefined) return running;
    const sizes = await Promise.all(moveSet.volumes.map((volume) => copier.sizeOf(volume)));
    const bytes = sizes.reduce(
      (sum, size) => (sum === undefined || size === undefined ? undefined : sum + size),
      0,
    );
    const id = entropy.bytes(8).toHex();
    const { move, toName } = await this.#chooseTarget(
      { id, from: peers.self, cargo: moveSet, ...byField(by) },
      { plan, bytes, wanted },
    );
    const { withinMs } = request;
    for (const check of this.#checks) for (const volume of moveSet.volumes) check(volume);
    deadline.check();
    departures.contexts.set(id, { request, plan, bytes });
    await ledger.take({ kind: "depart", move, ...omitUndefined({ withinMs }) });
    const departure = ledger.machine.departures.get(id);
    if (departure !== undefined) return { ...this.#ports.viewOf(departure), toName };
    // A concurrent request started another move of these volumes first. The target node needs no
    // notification: it polls this node for the move, finds no such move, and cancels its reservation.
    departures.contexts.delete(id);
    throw new ProblemError({
      code: "conflict",
      message: `another request has just started to move ${joined(moveSet.volumes.map(formatVolumeName))}`,
      next: "run the command again",
    });
  }

  async #findTarget(wanted: string): Promise<MemberRecord> {
    const { discovery } = this.#ports;
    const located = discovery.isPartial ? await findMember(discovery, wanted) : undefined;
    if (located?.ok === false) throw new ProblemError(located.error);
    const members = (located === undefined ? discovery.sample() : [located.value]).filter(
      ({ status }) => status !== "left",
    );
    const matches = nodesNamed(members, wanted);
    const found =
      matches.length > 0 ? matches : members.filter(({ id }) => wanted.length >= 4 && id.startsWith(wanted));
    const [member] = found;
    const hint = advise`${{ kind: "list-nodes" }} lists the nodes`;
    if (member === undefined || found.length > 1)
      throw new ProblemError({
        code: "not-found",
        message: `${found.length > 1 ? "more than one" : "no"} node is named ${wanted}`,
        ...hint,
      });
    if (member.id === this.#ports.peers.self)
      throw new ProblemError({ code: "invalid-request", message: `the data is already on ${member.name}` });
    if (member.status === "dead")
      throw new ProblemError({
        code: "unreachable",
        message: `the target node ${member.name} is dead`,
        ...hint,
      });
    return member;
  }

  /**
   * Returns the move of these volumes that is already in progress, if any. Throws if that move conflicts with
   * the request.
   */
  #existingMove(moveSet: MoveSet, wanted: MemberRecord | undefined): MoveView | undefined {
    const { ledger, view, viewOf } = this.#ports;
    const move = ledger.machine.moveOf(moveSet);
    if (move === undefined) return undefined;
    const departure = ledger.machine.departures.get(move.id);
    if (departure !== undefined && move.to === (wanted?.id ?? move.to)) return viewOf(departure);
    throw new ProblemError({
      code: "conflict",
      message: `another request is already moving ${joined(moveSet.volumes.map(formatVolumeName))} from ${nodeNameOf(view, move.from)} to ${nodeNameOf(view, move.to)}`,
      next: "run the command again when that move has finished",
    });
  }

  /** Returns a move to the best node that accepts both the replicas and the data. */
  async #chooseTarget(
    begun: Omit<Move, "to">,
    {
      plan,
      bytes,
      wanted,
    }: { readonly plan: Plan; readonly bytes: number | undefined; readonly wanted: MemberRecord | undefined },
  ): Promise<{ readonly move: Move; readonly toName: string }> {
    const { peers } = this.#ports;
    const open = (wanted === undefined ? await candidatesFor(this.#ports, plan) : [])
      .filter(
        ({ id, status, meta }) => id !== peers.self && status === "alive" && meta.condition === undefined,
      )
      .toSorted((a, b) => b.meta.freeMemoryBytes - a.meta.freeMemoryBytes || (a.name < b.name ? -1 : 1));
    const responses = await Promise.all(
      (wanted === undefined ? open.slice(0, candidatesMax) : [wanted]).map(async ({ id, name }) => ({
        id,
        name,
        response: await offersOf(this.#ports, id, plan),
      })),
    );
    const reasons = responses.flatMap(({ name, response }) =>
      response.ok ? [] : `${name}: ${response.error}`,
    );
    const fitting = responses.flatMap(({ response, ...node }) =>
      response.ok ? { ...node, offers: response.value } : [],
    );
    for (const { id, name } of fitting.toSorted((a, b) => compareOffers(a.offers, b.offers))) {
      const move = { ...begun, to: id };
      const { refusal } = await peers
        .call(id, methods.expectMove, { move, ...omitUndefined({ bytes }) }, offerTimeoutMs)
        .catch((error: unknown) => ({ refusal: errorMessage(error) }));
      if (refusal === undefined) return { move, toName: name };
      reasons.push(`${name}: ${refusal}`);
    }
    throw new ProblemError({
      code: "unplaceable",
      message: `${joined(begun.cargo.volumes.map(formatVolumeName))} cannot move: ${reasons.slice(0, 5).join("; ") || "no other node accepts replicas"}`,
      next: "choose another node, or change the node or the spec so that the replicas fit",
    });
  }

  async #cancel(id: string, by: string | undefined, deadline: Deadline): Promise<MoveView> {
    const { ledger, viewOf } = this.#ports;
    const replicated = await this.#primaries.cancel(id, by, deadline);
    if (replicated !== undefined) return replicated;
    await ledger.take({ kind: "cancel", id, reason: `cancelled by ${by ?? "a user"}` });
    const departure = ledger.machine.departures.get(id);
    if (departure === undefined) throw new ProblemError(noMove(id));
    if (departure.reason !== undefined && !isRevocable(departure)) return viewOf(departure);
    throw new ProblemError({
      code: "conflict",
      message: `the volume move ${id} can no longer be cancelled: the target node already has a complete copy of the data`,
      next: "move the data back when this move has finished",
    });
  }
}

function noMove(id: string): Problem {
  return { code: "not-found", message: `there is no move ${id}` };
}
