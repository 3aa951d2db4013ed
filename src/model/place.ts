/**
 * Where the replicas of a deployment go. It is no part of what runs: a change of it moves what is in the wrong place, and leaves the rest
 * alone.
 */
import type { DeploymentName } from "./ids.ts";
import { isSameName } from "./member.ts";
import type { NodeMarks } from "./node-marks.ts";

/**
 * What a node has, or is not to have: `disk=ssd`, `disk!=hdd`, `gpu`, `!gpu`. Beside its labels these hold: `node`, `zone`, `arch`, and
 * `runs=shop/db`, where a replica of that deployment is on the node.
 */
export type Constraint = string;

/** From the least important on. */
export const priorities = ["low", "normal", "high", "critical"] as const;
export type Priority = (typeof priorities)[number];

export interface Place {
  /** All of it has to hold; in order. Undefined: any node will do. */
  readonly on?: readonly Constraint[];
  /** Nodes where the first of these holds come first, and among them those where the second does. */
  readonly prefer?: readonly Constraint[];
  /** Taints that do not keep it away, in order. */
  readonly tolerate?: readonly string[];
  /** Most replicas on one node; undefined: as many as there is room for. */
  readonly perNode?: number;
  /** One on each node that fits, also on those that come later; the number of replicas follows. Undefined: as many as are declared. */
  readonly everywhere?: true;
  /** Where there is no room, less important ones make it. Undefined: `normal`. */
  readonly priority?: Priority;
}

/** Most constraints of one list. */
export const constraintsMax = 16;

/** What is known of a node. */
export interface Site {
  readonly id: string;
  readonly name: string;
  readonly zone?: string;
  readonly architecture?: string;
  /** Undefined: not known, so that nothing is held against it. */
  readonly marks?: NodeMarks;
  /** Undefined: only the node itself knows. */
  readonly runs?: (deployment: DeploymentName) => boolean;
}

interface Parts {
  readonly name: string;
  readonly value: string | undefined;
  readonly isWanted: boolean;
}

/** Undefined for a text that is no constraint. */
export function constraintParts(text: Constraint): Parts | undefined {
  const [, not, name, mark, value] = /^(!?)([^!=\s]+)(?:(!?)=([^!=\s]*))?$/.exec(text) ?? [];
  if (name === undefined || (not === "!" && value !== undefined)) return undefined;
  return { name, value, isWanted: not !== "!" && mark !== "!" };
}

/** Undefined where nobody knows. */
function holds(constraint: Constraint, site: Site): boolean | undefined {
  const parts = constraintParts(constraint);
  // A newer release may know more of them.
  if (parts === undefined) return false;
  const has = hasLabel(site, parts);
  return has === undefined ? undefined : has === parts.isWanted;
}

function hasLabel(
  { id, name: node, zone, architecture, marks, runs }: Site,
  { name, value }: Parts,
): boolean | undefined {
  const is = (own: string | undefined): boolean =>
    own !== undefined && (value === undefined || value === own);
  switch (name) {
    case "node":
      return isSameName(node, value ?? node) || is(id);
    case "zone":
      return is(zone);
    case "arch":
      return is(architecture);
    case "runs":
      return runs?.(value ?? "");
    default:
      if (marks === undefined) return undefined;
      return is(Object.hasOwn(marks.labels, name) ? marks.labels[name] : undefined);
  }
}

/** Why a node is none for it, for people; undefined where nothing is known against it. */
export function misfit(place: Place | undefined, site: Site): string | undefined {
  const taint = site.marks?.taints.find((word) => place?.tolerate?.includes(word) !== true);
  if (taint !== undefined) return `tainted ${taint}`;
  const broken = place?.on?.find((constraint) => holds(constraint, site) === false);
  return broken === undefined ? undefined : missingWords(broken);
}

function missingWords(constraint: Constraint): string {
  const { name = constraint, value, isWanted = true } = constraintParts(constraint) ?? {};
  return `${isWanted ? "without" : "with"} ${value === undefined ? name : `${name}=${value}`}`;
}

/** The greater the better: the first preference counts for more than all behind it. */
export function preference(place: Place | undefined, site: Site): number {
  return (place?.prefer ?? []).reduce((sum, one) => 2 * sum + (holds(one, site) === true ? 1 : 0), 0);
}

/** Another deployment is to be on no node with this one. */
export function isApart(place: Place | undefined, other: DeploymentName): boolean {
  return place?.on?.includes(`runs!=${other}`) === true;
}

/** Whether it goes only where some other deployment is. */
export function isNearOthers(place: Place | undefined): boolean {
  return place?.on?.some((constraint) => constraint.startsWith("runs=")) === true;
}

export function isEverywhere(place: Place | undefined): boolean {
  return place?.everywhere === true;
}

/** Replicas of the deployment that one node may have. */
export function mostPerNode(place: Place | undefined, own: DeploymentName): number {
  return isEverywhere(place) || isApart(place, own) ? 1 : (place?.perNode ?? Infinity);
}

/** The greater the more important. */
export function rankOf(place: Place | undefined): number {
  return priorities.indexOf(place?.priority ?? "normal");
}

/** All of it in one line, and the same for the same; empty when there is nothing. */
export function placeText({
  on = [],
  prefer = [],
  tolerate = [],
  perNode,
  everywhere,
  priority,
}: Place = {}): string {
  const parts = [on.join(), prefer.join(), tolerate.join(), perNode ?? "", everywhere ?? ""];
  // Texts that were written before there were priorities stay as they are.
  const text = [...parts, ...(priority === undefined ? [] : [priority])].join("|");
  return /^\|*$/.test(text) ? "" : text;
}

/** What `placeText` has written. */
export function parsePlaceText(text: string): Place {
  const [on, prefer, tolerate, perNode, everywhere, priority] = text
    .split("|")
    .map((part) => (part === "" ? undefined : part));
  return {
    ...(on === undefined ? {} : { on: on.split(",") }),
    ...(prefer === undefined ? {} : { prefer: prefer.split(",") }),
    ...(tolerate === undefined ? {} : { tolerate: tolerate.split(",") }),
    ...(perNode === undefined ? {} : { perNode: Number(perNode) }),
    ...(everywhere === undefined ? {} : { everywhere: true }),
    ...(isPriority(priority) ? { priority } : {}),
  };
}

export function isPriority(text: string | undefined): text is Priority {
  return priorities.some((one) => one === text);
}

/** For people: `on disk=ssd, zone!=b; prefers zone=a`. */
export function placeWords({ on, prefer, tolerate, perNode, everywhere, priority }: Place = {}): string {
  const words = [
    ...(everywhere === undefined ? [] : ["one on each machine"]),
    ...(on === undefined ? [] : [`on ${on.join(", ")}`]),
    ...(prefer === undefined ? [] : [`prefers ${prefer.join(", ")}`]),
    ...(tolerate === undefined ? [] : [`tolerates ${tolerate.join(", ")}`]),
    ...(perNode === undefined ? [] : [`at most ${perNode} on a machine`]),
    ...(priority === undefined ? [] : [`priority ${priority}`]),
  ];
  return words.join("; ") || "anywhere";
}
