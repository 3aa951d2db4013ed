/** Schema and flags for `place`, the placement rules. */
import * as v from "valibot";
import { constraintParts, constraintsMax, strategies } from "../../model/scheduling/constraints.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { replicasMax, type DeploymentSpec } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { uniqueSorted } from "../canonical.ts";
import { closedObject } from "../validation/check.ts";
import { parseFlag } from "../values/container.ts";
import { labelPattern, namePattern } from "../values/fields.ts";
import { labelValuePattern, taintPattern } from "../values/labels-and-taints.ts";
import type { Flag } from "../tables/field.ts";
import { choice, field, listOf, parsedText, type Written } from "./text-schemas.ts";
import {
  priorities,
  type Place,
  type Priority,
  anyTaint,
  cordonTaint,
} from "../../model/scheduling/place.ts";

const deploymentPattern = new RegExp(
  `^(?:${namePattern.source.slice(1, -1)}/)?${namePattern.source.slice(1, -1)}$`,
);

/** Parses a constraint such as `disk=ssd`, `zone!=b`, `gpu`, `!gpu` or `runs=shop/db`. */
export function parseConstraint(text: string): Outcome<string, string> {
  const parts = constraintParts(text);
  if (parts === undefined || !labelPattern.test(parts.name))
    return refused("is not of the form KEY=VALUE, KEY!=VALUE, KEY or !KEY, such as disk=ssd");
  const { name, value } = parts;
  if (name === "runs")
    return value !== undefined && deploymentPattern.test(value)
      ? ok(text)
      : refused(
          "needs a deployment name: write runs=NAME or runs=NAMESPACE/NAME, or use != for anti-affinity",
        );
  return value === undefined || labelValuePattern.test(value)
    ? ok(text)
    : refused(
        "has an invalid label value: use at most 63 letters, digits, '.', '_' or '-', starting and ending with a letter or digit",
      );
}

/** Docker's names for the built-in node labels. */
const dockerNames: ReadonlyMap<string, string> = new Map([
  ["node.hostname", "node"],
  ["node.platform.arch", "arch"],
]);
const dockerArchitectures: ReadonlyMap<string, string> = new Map([
  ["x86_64", "amd64"],
  ["aarch64", "arm64"],
]);

/** Converts a Docker constraint such as `node.labels.disk==ssd` or `node.hostname != n2`. */
export function constraintOfDocker(text: string): Outcome<string, string> {
  const [, docker = "", not = "", value = ""] = /^([\w./-]+?) *([=!])= *(.*?)$/.exec(text.trim()) ?? [];
  const name = dockerNames.get(docker) ?? /^(?:node|engine)\.labels\.(.+)$/.exec(docker)?.[1];
  if (name === undefined)
    return refused("must compare node.labels.NAME, node.hostname or node.platform.arch with == or !=");
  const own = name === "arch" ? (dockerArchitectures.get(value) ?? value) : value;
  return parseConstraint(`${name}${not === "!" ? "!" : ""}=${own}`);
}

/** Parses a constraint in Muster's or Docker's syntax. */
function parseAnyConstraint(text: string): Outcome<string, string> {
  return /^(node|engine)\./.test(text) ? constraintOfDocker(text) : parseConstraint(text);
}

/** Returns an error if the placement rules can never be satisfied. */
export function placeConflict(
  { on = [] }: GivenPlace,
  { namespace, name }: { readonly namespace: string; readonly name: string },
): string | undefined {
  const isOwn = on.some((one) => one === `runs=${name}` || one === `runs=${namespace}/${name}`);
  return isOwn
    ? "requires a node that already runs this deployment, so the first replica could never start"
    : undefined;
}

export function parseTaint(text: string): Outcome<string, string> {
  return text === anyTaint || text === cordonTaint || taintPattern.test(text)
    ? ok(text)
    : refused(
        "is not a taint name such as gpu: use at most 63 letters, digits, '.', '_', '/' or '-', starting and ending with a letter or digit",
      );
}

function parsePerNode(text: string): Outcome<number, string> {
  const count = Number(text);
  return /^\d+$/.test(text) && count >= 1 && count <= replicasMax
    ? ok(count)
    : refused(`is not a whole number from 1 to ${replicasMax}`);
}

const constraints = (what: string) =>
  listOf(what, parsedText("a constraint such as disk=ssd", parseConstraint), constraintsMax);

const nodeRules = {
  on: v.optional(
    field(constraints("a list such as [disk=ssd]"), {
      type: "list of KEY=VALUE, KEY!=VALUE, KEY or !KEY",
      meaning:
        "Label constraints that a node must satisfy. Every node has the labels `node` (its name), `zone` and `arch`, and a `runs` label for each deployment on it. `runs=cache` co-locates the replicas with `cache`, and `runs!=db` keeps them away from `db`. `runs!=` with the deployment's own name allows one replica per node.",
      example: '[disk=ssd, zone!=b, "!gpu", runs!=db]',
    }),
    [],
  ),
  prefer: v.optional(
    field(constraints("a list such as [zone=a]"), {
      type: "list of constraints, as in `on`",
      meaning:
        "Preferred label constraints, in order of importance. Nodes that match the first are chosen first, and the next one breaks ties. Other nodes are used if the preferred ones have no capacity.",
      example: "[zone=a, runs=cache]",
    }),
    [],
  ),
  tolerate: v.optional(
    field(listOf("a list such as [gpu]", parsedText("a taint", parseTaint), constraintsMax), {
      type: "list of taints",
      meaning:
        "Taints to tolerate. Replicas may also be scheduled on nodes with these taints. `*` stands for all taints but `no-overlay`. With `everywhere`, `node:cordoned` also allows cordoned and drained nodes.",
      example: "[gpu]",
    }),
    [],
  ),
};

export const volumePlaceSchema = closedObject(nodeRules);

export const placeSchema = closedObject({
  ...nodeRules,
  perNode: v.optional(
    field(parsedText("a whole number", parsePerNode), {
      type: "whole number",
      meaning: "Maximum number of replicas on one node.",
      example: "2",
      absent: "limited only by capacity",
    }),
  ),
  everywhere: v.optional(
    field(parsedText("true or false", parseFlag), {
      type: "true or false",
      meaning:
        "Runs one replica on every matching node, including nodes that join later (Swarm: `mode: global`, Kubernetes: DaemonSet). Omit `replicas` when you set this.",
      example: "true",
    }),
    "false",
  ),
  priority: v.optional(
    field(choice(priorities), {
      type: priorities.join(", "),
      meaning:
        "Scheduling priority. If no node has capacity, a replica preempts replicas of lower priority, lowest first and no more than needed. Preempted replicas move or wait. A replica that is tied to its node, for example by data, is never preempted.",
      example: "high",
    }),
    "normal",
  ),
  strategy: v.optional(
    field(choice(strategies), {
      type: strategies.join(", "),
      meaning:
        "`spread` distributes replicas across zones and nodes. `pack` prefers the fullest node that fits, and disables rebalancing. Changing the strategy moves no replica.",
      example: "pack",
    }),
    "spread",
  ),
});

export const placeFlags: readonly Flag[] = [
  {
    usage: "--constraint <constraint>",
    help: "node label constraint, such as disk=ssd, zone!=b or runs=cache",
    member: "on",
    repeats: "items",
    translate: parseAnyConstraint,
  },
  {
    usage: "--prefer <constraint>",
    help: "like --constraint, but only a preference",
    member: "prefer",
    repeats: "items",
    translate: parseAnyConstraint,
    others: { "--placement-pref": "--prefer CONSTRAINT; replicas are spread over zones anyway" },
  },
  {
    usage: "--tolerate <taint>",
    help: "also allow nodes with this taint",
    member: "tolerate",
    repeats: "items",
    check: parseTaint,
  },
  {
    usage: "--per-node <number>",
    help: "maximum number of replicas on one node",
    member: "perNode",
    check: parsePerNode,
    others: { "--replicas-max-per-node": "--per-node N" },
  },
  {
    usage: "--everywhere",
    help: "run one replica on every matching node, including nodes that join later",
    member: "everywhere",
    conflicts: "replicas",
    others: { "--mode": "--everywhere for global, --replicas N for replicated" },
  },
  {
    usage: "--priority <level>",
    help: "preempt replicas of lower priority if no node has capacity",
    member: "priority",
    choices: priorities,
    default: "normal",
  },
  {
    usage: "--strategy <strategy>",
    help: "spread replicas across nodes, or pack them onto the fullest nodes",
    member: "strategy",
    choices: strategies,
    default: "spread",
  },
];

export interface GivenPlace {
  readonly on?: readonly string[];
  readonly prefer?: readonly string[];
  readonly tolerate?: readonly string[];
  readonly perNode?: number | undefined;
  readonly everywhere?: boolean | undefined;
  readonly priority?: Priority | undefined;
  readonly strategy?: (typeof strategies)[number] | undefined;
}

/** Converts `place` to its spec form: omits defaults and qualifies deployment names with their namespace. */
export function canonicalPlace(
  { on = [], prefer = [], tolerate = [], perNode, everywhere, priority = "normal", strategy }: GivenPlace,
  namespace: string,
): Pick<DeploymentSpec, "place"> {
  const full = (text: string): string => text.replace(/^(runs!?=)(?=[^/]*$)/, `$1${namespace}/`);
  const place: Place = {
    ...(on.length === 0 ? {} : { on: uniqueSorted(on.map(full)) }),
    ...(prefer.length === 0 ? {} : { prefer: [...new Set(prefer.map(full))] }),
    ...(tolerate.length === 0 ? {} : { tolerate: uniqueSorted(tolerate) }),
    ...omitUndefined({ perNode }),
    ...(everywhere === true ? { everywhere } : {}),
    ...(priority === "normal" ? {} : { priority }),
    ...(strategy === "pack" ? { strategy } : {}),
  };
  return Object.keys(place).length === 0 ? {} : { place };
}

export function writtenPlace({ perNode, everywhere, ...lists }: GivenPlace): Written {
  return {
    ...lists,
    ...(perNode === undefined ? {} : { perNode: `${perNode}` }),
    ...(everywhere === undefined ? {} : { everywhere: `${everywhere}` }),
  };
}
