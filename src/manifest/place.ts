/** Schema and flags for `place`, the placement rules. */
import * as v from "valibot";
import { constraintParts, constraintsMax, priorities, type Place, type Priority } from "../model/place.ts";
import { ok, refused, type Outcome } from "../model/outcome.ts";
import { replicasMax, type DeploymentSpec } from "../model/spec.ts";
import { uniqueSorted } from "./canonical.ts";
import { closedObject } from "./check.ts";
import { parseFlag } from "./container-values.ts";
import { labelPattern, namePattern } from "./fields.ts";
import { labelValuePattern, taintPattern } from "./node-words.ts";
import type { Flag } from "./tables/field.ts";
import { choice, field, listOf, parsedText, type Written } from "./schemas/text-schemas.ts";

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
      : refused("names no deployment: write runs=NAME or runs=NAMESPACE/NAME, with != for apart from it");
  return value === undefined || labelValuePattern.test(value)
    ? ok(text)
    : refused("has a value that no label can have");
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
    return refused("is none of node.labels.NAME, node.hostname and node.platform.arch, with == or !=");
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
  return isOwn ? "asks for machines on which it runs already: it would never begin" : undefined;
}

export function parseTaint(text: string): Outcome<string, string> {
  return taintPattern.test(text) ? ok(text) : refused("is not a word such as gpu");
}

export function parsePerNode(text: string): Outcome<number, string> {
  const count = Number(text);
  return /^\d+$/.test(text) && count >= 1 && count <= replicasMax
    ? ok(count)
    : refused(`is not a whole number from 1 to ${replicasMax}`);
}

const constraints = (what: string) =>
  listOf(what, parsedText("a constraint such as disk=ssd", parseConstraint), constraintsMax);

export const placeSchema = closedObject({
  on: v.optional(
    field(constraints("a list such as [disk=ssd]"), {
      type: "list of KEY=VALUE, KEY!=VALUE, KEY or !KEY",
      meaning:
        "Labels that a machine must have or lack. Every machine has `node` (its name), `zone`, `arch`, and `runs` for each of its deployments. `runs=cache` places beside `cache`, `runs!=db` apart from `db`, and `runs!=` with the own name allows one replica per machine.",
      example: '[disk=ssd, zone!=b, "!gpu", runs!=db]',
    }),
    [],
  ),
  prefer: v.optional(
    field(constraints("a list such as [zone=a]"), {
      type: "list of the same",
      meaning:
        "Machines that meet the first condition are taken first, and the second condition decides among them. Other machines are taken when there is no room.",
      example: "[zone=a, runs=cache]",
    }),
    [],
  ),
  tolerate: v.optional(
    field(listOf("a list such as [gpu]", parsedText("a taint", parseTaint), constraintsMax), {
      type: "list of taints",
      meaning: "Machines with these taints take the replicas, too.",
      example: "[gpu]",
    }),
    [],
  ),
  perNode: v.optional(
    field(parsedText("a whole number", parsePerNode), {
      type: "whole number",
      meaning: "The most replicas on one machine.",
      example: "2",
      absent: "as many as there is room for",
    }),
  ),
  everywhere: v.optional(
    field(parsedText("true or false", parseFlag), {
      type: "true or false",
      meaning:
        "One replica on each machine that fits, also on those that come later (Swarm: `mode: global`, Kubernetes: DaemonSet). `replicas` is left out then.",
      example: "true",
    }),
    "false",
  ),
  priority: v.optional(
    field(choice(priorities), {
      type: priorities.join(", "),
      meaning:
        "When no machine has room, a replica displaces less important ones: the least important first, and no more than needed. These move or wait. A replica bound to its machine, by data for example, is never displaced.",
      example: "high",
    }),
    "normal",
  ),
});

export const placeFlags: readonly Flag[] = [
  {
    usage: "--constraint <constraint>",
    help: "what its machines have to have, such as disk=ssd, zone!=b or runs=cache",
    member: "on",
    repeats: "items",
    translate: parseAnyConstraint,
  },
  {
    usage: "--prefer <constraint>",
    help: "the same for machines that are taken first",
    member: "prefer",
    repeats: "items",
    translate: parseAnyConstraint,
    others: { "--placement-pref": "--prefer CONSTRAINT; replicas are spread over zones anyway" },
  },
  {
    usage: "--tolerate <taint>",
    help: "go to machines with this taint, too",
    member: "tolerate",
    repeats: "items",
    check: parseTaint,
  },
  {
    usage: "--per-node <number>",
    help: "the most replicas on one machine",
    member: "perNode",
    check: parsePerNode,
    others: { "--replicas-max-per-node": "--per-node N" },
  },
  {
    usage: "--everywhere",
    help: "one replica on each machine that fits, also on those that come later",
    member: "everywhere",
    conflicts: "replicas",
    others: { "--mode": "--everywhere for global, --replicas N for replicated" },
  },
  {
    usage: "--priority <word>",
    help: "where there is no room, less important replicas make it",
    member: "priority",
    choices: priorities,
    default: "normal",
  },
];

export interface GivenPlace {
  readonly on?: readonly string[];
  readonly prefer?: readonly string[];
  readonly tolerate?: readonly string[];
  readonly perNode?: number | undefined;
  readonly everywhere?: boolean | undefined;
  readonly priority?: Priority | undefined;
}

/** Converts `place` to its spec form: omits defaults and qualifies deployment names with their namespace. */
export function canonicalPlace(
  { on = [], prefer = [], tolerate = [], perNode, everywhere, priority = "normal" }: GivenPlace,
  namespace: string,
): Pick<DeploymentSpec, "place"> {
  const full = (text: string): string => text.replace(/^(runs!?=)(?=[^/]*$)/, `$1${namespace}/`);
  const place: Place = {
    ...(on.length === 0 ? {} : { on: uniqueSorted(on.map(full)) }),
    ...(prefer.length === 0 ? {} : { prefer: [...new Set(prefer.map(full))] }),
    ...(tolerate.length === 0 ? {} : { tolerate: uniqueSorted(tolerate) }),
    ...(perNode === undefined ? {} : { perNode }),
    ...(everywhere === true ? { everywhere } : {}),
    ...(priority === "normal" ? {} : { priority }),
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
