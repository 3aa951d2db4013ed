/** Reasons why slots stay empty or an update is blocked, as text for the history and as structured data. */
import { causeText, joinCauses, type Cause } from "../../../model/causes/cause.ts";
import { helpsField, type Advice } from "../../../model/problems/advice.ts";
import type { NodeId } from "../../../model/ids.ts";
import {
  storedRefusedDataText,
  refusersMax,
  refusedDataAdvice,
  type CommonRefusal,
  type Obstacle,
} from "../../../model/scheduling/unschedulable.ts";
import { specMisfit, withOverlay } from "../../../model/scheduling/constraints.ts";
import type { Refusal } from "../../../model/scheduling/offers.ts";
import { nodeName } from "../fleet.ts";
import type { LeaderStep } from "../leader/leader-step.ts";

export interface Reasons {
  /** Identifies the set of reasons, ignoring their ever-changing counts. Empty if there are none. */
  readonly key: string;
  readonly lines: readonly Cause[];
  /** The commands that the text in `lines` suggests, as data. */
  readonly helps?: readonly Advice[];
  /** Undefined while the nodes are queried again after a user request. */
  readonly obstacles: readonly Obstacle[] | undefined;
}

export const noReasons: Reasons = { key: "", lines: [], obstacles: [] };

export function joined(...all: readonly Reasons[]): Reasons {
  const isDoubted = all.some(({ obstacles }) => obstacles === undefined);
  return {
    key: all.flatMap(({ key }) => (key === "" ? [] : key)).join(","),
    lines: all.flatMap(({ lines }) => lines),
    ...helpsField(all.flatMap(({ helps = [] }) => helps)),
    obstacles: isDoubted ? undefined : all.flatMap(({ obstacles = [] }) => obstacles),
  };
}

/**
 * Returns the reasons for slots that cannot start because the node with their volume data refuses the
 * replicas.
 */
export function refusedData(
  { state, fleet }: LeaderStep,
  {
    node,
    replicas,
    refusal,
  }: { readonly node: NodeId; readonly replicas: readonly number[]; readonly refusal: Refusal },
): Reasons {
  const attributes = fleet.alive.get(node);
  // A placement refusal is permanent only if the node's labels or taints cause it. A conflict with other
  // replicas on the node is temporary.
  const unfit =
    refusal.reason === "place" && attributes !== undefined
      ? specMisfit(state.spec, withOverlay(attributes))
      : undefined;
  const name = nodeName(fleet, node);
  const obstacle = {
    ...({ kind: "data-refused", nodeName: name, replicas } as const),
    detail: unfit ?? refusal.detail,
    isLasting: unfit !== undefined,
  };
  const { next, helps } = refusedDataAdvice(name);
  return {
    key: `refused:${node}:${unfit ?? refusal.reason}:${replicas.length}`,
    lines: [joinCauses([storedRefusedDataText(obstacle), next])],
    ...helpsField(helps),
    obstacles: [obstacle],
  };
}

/**
 * Returns the reasons for a round of requests that produced too few offers. `commonRefusals` has the IDs of
 * the nodes that refused. The failure is not marked as permanent while a node is down, because that node
 * might match the constraints.
 */
export function noPlace(
  { state, fleet, search }: LeaderStep,
  { key, lines: local, helps }: Omit<Reasons, "obstacles">,
  commonRefusals: readonly CommonRefusal[] = [],
): Reasons {
  const refusals = commonRefusals.map(({ nodes, ...refusal }) => ({
    ...refusal,
    nodes: [...new Set(nodes)]
      .map((node) => nodeName(fleet, node))
      .toSorted()
      .slice(0, refusersMax),
  }));
  const isAnyAway =
    fleet.suspect.size > 0 || [...fleet.dead.values()].some(({ hasLeft }) => hasLeft !== true);
  const fits = [...fleet.alive.values()].some(
    (attributes) => specMisfit(state.spec, withOverlay(attributes)) === undefined,
  );
  const isIncomplete = search.coverage < 1;
  const rest = causeText(isIncomplete ? "search-incomplete" : "search-failed");
  const lines = fleet.partial === undefined ? local : [...local, rest];
  return {
    key: isIncomplete ? `${key},incomplete` : key,
    lines,
    ...helpsField(helps),
    obstacles: [
      {
        kind: "no-place",
        reasons: lines,
        isLasting: !isAnyAway && !fits && !isIncomplete,
        ...(refusals.length === 0 ? {} : { refusals }),
      },
    ],
  };
}

/** Returns whether the log already has these reasons, ignoring their text and counts. */
export function areLogged(found: readonly Obstacle[], logged: readonly Obstacle[] | undefined): boolean {
  const gist = (all: readonly Obstacle[]): string =>
    all.map((one) => `${one.kind} ${"isLasting" in one && one.isLasting}`).join();
  return logged !== undefined && gist(found) === gist(logged);
}
