/**
 * Placement rules for a deployment's replicas. The rules are not part of the template, so changing them moves
 * only the replicas that violate the new rules.
 */
import { causeText, type Cause } from "../causes/cause.ts";
import type { DeploymentName } from "../ids.ts";
import { isSameName } from "../fleet/member.ts";
import { noOverlayTaint, type LabelsAndTaints } from "../fleet/labels-and-taints.ts";
import { isVm, neededRuntime, type RuntimeLabel } from "../runtimes/advertised.ts";
import type { RuntimeChoice, RuntimeKind } from "../runtimes/runtime-table.ts";
import { type Constraint, priorities, type Priority, type Place, anyTaint, cordonTaint } from "./place.ts";

export const strategies = ["spread", "pack"] as const;

/** Maximum number of constraints in one list. */
export const constraintsMax = 16;

/** The facts about a node against which constraints are evaluated. */
export interface NodeAttributes {
  readonly id: string;
  readonly name: string;
  readonly zone?: string;
  readonly architecture?: string;
  /** If undefined, the labels and taints are unknown, and do not disqualify the node. */
  readonly labelsAndTaints?: LabelsAndTaints;
  /** If undefined, the runtimes are unknown, and do not disqualify the node. */
  readonly runtimes?: readonly RuntimeLabel[];
  /**
   * Returns whether the node runs a replica of the deployment. Available only when a node evaluates itself,
   * because no other node knows which replicas it runs.
   */
  readonly runs?: (deployment: DeploymentName) => boolean;
}

interface Parts {
  readonly name: string;
  readonly value: string | undefined;
  readonly isWanted: boolean;
}

/** Returns undefined if the text is not a valid constraint. */
export function constraintParts(text: Constraint): Parts | undefined {
  const [, not, name, mark, value] = /^(!?)([^!=\s]+)(?:(!?)=([^!=\s]*))?$/.exec(text) ?? [];
  if (name === undefined || (not === "!" && value !== undefined)) return undefined;
  return { name, value, isWanted: not !== "!" && mark !== "!" };
}

/** Returns whether the node meets the constraint, or undefined if that is unknown. */
function holds(
  constraint: Constraint,
  attributes: NodeAttributes,
  runtime: RuntimeKind | undefined,
): boolean | undefined {
  const parts = constraintParts(constraint);
  // A constraint that cannot be parsed, such as one with syntax from a newer release, never holds.
  if (parts === undefined) return false;
  const isKvm = isVm(runtime) && parts.name === "kvm" && parts.value === undefined;
  const has = isKvm ? hasKvm(attributes) : hasLabel(attributes, parts);
  return has === undefined ? undefined : has === parts.isWanted;
}

function hasKvm({ runtimes = [] }: NodeAttributes): boolean | undefined {
  if (runtimes.includes("kvm")) return true;
  return runtimes.includes("emulated") ? false : undefined;
}

function hasLabel(
  { id, name: node, zone, architecture, labelsAndTaints, runs }: NodeAttributes,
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
      if (labelsAndTaints === undefined) return undefined;
      return is(Object.hasOwn(labelsAndTaints.labels, name) ? labelsAndTaints.labels[name] : undefined);
  }
}

/**
 * Returns the human-readable reason why the node does not match the placement rules, or undefined if no
 * reason is known.
 */
export function misfit(
  place: Place | undefined,
  attributes: NodeAttributes,
  runtime?: RuntimeKind,
): Cause | undefined {
  const taint = attributes.labelsAndTaints?.taints.find((word) => !tolerates(place, word));
  if (taint !== undefined) return causeText("tainted", { taint });
  const broken = place?.on?.find((constraint) => holds(constraint, attributes, runtime) === false);
  return broken === undefined ? undefined : formatUnmetConstraint(broken);
}

export function tolerates(place: Place | undefined, taint: string): boolean {
  return (
    place?.tolerate?.some((one) => one === taint || (one === anyTaint && taint !== noOverlayTaint)) === true
  );
}

function formatUnmetConstraint(constraint: Constraint): Cause {
  const { name = constraint, value, isWanted = true } = constraintParts(constraint) ?? {};
  return causeText(isWanted ? "label-missing" : "label-present", {
    label: value === undefined ? name : `${name}=${value}`,
  });
}

/** Returns the node's score, where higher is better. Each preference outweighs all later ones together. */
export function preference(
  place: Place | undefined,
  attributes: NodeAttributes,
  runtime?: RuntimeKind,
): number {
  const preferences = [...(place?.prefer ?? []), ...(isVm(runtime) ? ["kvm"] : [])];
  return preferences.reduce((sum, one) => 2 * sum + (holds(one, attributes, runtime) === true ? 1 : 0), 0);
}

/** Returns the score of a node that meets all preferences. */
export function bestPreference(place: Place | undefined, runtime?: RuntimeKind): number {
  return 2 ** ((place?.prefer?.length ?? 0) + Number(isVm(runtime))) - 1;
}

interface PlacedSpec {
  readonly place?: Place;
  readonly template: RuntimeChoice;
}

export function specMisfit({ place, template }: PlacedSpec, attributes: NodeAttributes): Cause | undefined {
  return misfit(place, attributes, neededRuntime(template));
}

/** Returns the node as it will be without the taint `no-overlay`, which the node removes by itself. */
export function withOverlay(attributes: NodeAttributes): NodeAttributes {
  const { labelsAndTaints } = attributes;
  if (labelsAndTaints?.taints.includes(noOverlayTaint) !== true) return attributes;
  const taints = labelsAndTaints.taints.filter((taint) => taint !== noOverlayTaint);
  return { ...attributes, labelsAndTaints: { ...labelsAndTaints, taints } };
}

export function specPreference({ place, template }: PlacedSpec, attributes: NodeAttributes): number {
  return preference(place, attributes, neededRuntime(template));
}

/** Returns whether the placement forbids sharing a node with `other`. */
export function isApart(place: Place | undefined, other: DeploymentName): boolean {
  return place?.on?.includes(`runs!=${other}`) === true;
}

/** Returns whether the placement requires sharing a node with another deployment. */
export function isNearOthers(place: Place | undefined): boolean {
  return place?.on?.some((constraint) => constraint.startsWith("runs=")) === true;
}

export function isPacked(place: Place | undefined): boolean {
  return place?.strategy === "pack";
}

export function isEverywhere(place: Place | undefined): boolean {
  return place?.everywhere === true;
}

export function toleratesCordon(place: Place | undefined): boolean {
  return isEverywhere(place) && place?.tolerate?.includes(cordonTaint) === true;
}

/** Returns the maximum number of the deployment's replicas on one node. */
export function mostPerNode(place: Place | undefined, own: DeploymentName): number {
  return isEverywhere(place) || isApart(place, own) ? 1 : (place?.perNode ?? Infinity);
}

/** Returns the priority as a number, where higher is more important. */
export function rankOf(place: Place | undefined): number {
  return priorities.indexOf(place?.priority ?? "normal");
}

/** Serializes a placement deterministically to one line. An empty placement gives "". */
export function placeText({
  on = [],
  prefer = [],
  tolerate = [],
  perNode,
  everywhere,
  priority,
  strategy,
}: Place = {}): string {
  const parts = [on.join(), prefer.join(), tolerate.join(), perNode ?? "", everywhere ?? ""];
  // Later fields are appended only if set, so that text from before they existed stays the same.
  const text = parts.join("|") + `|${priority ?? ""}|${strategy ?? ""}`.replace(/\|+$/, "");
  return /^\|*$/.test(text) ? "" : text;
}

/** The inverse of `placeText`. */
export function parsePlaceText(text: string): Place {
  const [on, prefer, tolerate, perNode, everywhere, priority, strategy] = text
    .split("|")
    .map((part) => (part === "" ? undefined : part));
  return {
    ...(on === undefined ? {} : { on: on.split(",") }),
    ...(prefer === undefined ? {} : { prefer: prefer.split(",") }),
    ...(tolerate === undefined ? {} : { tolerate: tolerate.split(",") }),
    ...(perNode === undefined ? {} : { perNode: Number(perNode) }),
    ...(everywhere === undefined ? {} : { everywhere: true }),
    ...(isPriority(priority) ? { priority } : {}),
    ...(strategy === "pack" ? { strategy } : {}),
  };
}

function isPriority(text: string | undefined): text is Priority {
  return priorities.some((one) => one === text);
}

/**
 * Formats a placement as `on disk=ssd, zone!=b; prefers zone=a`. The text is stored in histories, so it must
 * not change.
 */
export function formatPlace({
  on,
  prefer,
  tolerate,
  perNode,
  everywhere,
  priority,
  strategy,
}: Place = {}): string {
  const parts = [
    ...(everywhere === undefined ? [] : ["one on each machine"]),
    ...(on === undefined ? [] : [`on ${on.join(", ")}`]),
    ...(prefer === undefined ? [] : [`prefers ${prefer.join(", ")}`]),
    ...(tolerate === undefined ? [] : [`tolerates ${tolerate.join(", ")}`]),
    ...(perNode === undefined ? [] : [`at most ${perNode} on a machine`]),
    ...(priority === undefined ? [] : [`priority ${priority}`]),
    ...(strategy === undefined ? [] : ["packed"]),
  ];
  return parts.join("; ") || "anywhere";
}
