/** Translates node selectors, affinities and tolerations into `place`. */
import type { NodeSelectorTerm, PodAffinityTerm } from "kubernetes-types/core/v1";
import { taintPattern } from "../../../manifest/values/labels-and-taints.ts";
import { constraintsMax } from "../../../model/scheduling/constraints.ts";
import type { Draft } from "../draft.ts";
import { isEmpty, type Field } from "../field.ts";
import type { ObjectIndex } from "../object-index.ts";
import { matches, selectorOf, type Selector } from "../selectors.ts";
import type { Workload } from "../workload.ts";
import { hasSeveralPods } from "../autoscalers.ts";
import { anyTaint, cordonTaint } from "../../../model/scheduling/place.ts";
import { bindingOf } from "../../claims/binding.ts";
import { namespaceLabelsOf } from "../network/policies.ts";

const required = "requiredDuringSchedulingIgnoredDuringExecution";
const preferred = "preferredDuringSchedulingIgnoredDuringExecution";

const builtInLabels: ReadonlyMap<string | undefined, string> = new Map([
  ["kubernetes.io/hostname", "node"],
  ["metadata.name", "node"],
  ["topology.kubernetes.io/zone", "zone"],
  ["failure-domain.beta.kubernetes.io/zone", "zone"],
  ["kubernetes.io/arch", "arch"],
  ["beta.kubernetes.io/arch", "arch"],
]);
const architectures = ["amd64", "arm64"];
const softSpread =
  "is not a requirement: Muster spreads replicas over zones and nodes, but rather runs them unevenly than not at all";

type Constraint = Field<string>;

interface Rules {
  readonly on: Constraint[];
  readonly prefer: { readonly weight: number; readonly constraints: readonly Constraint[] }[];
  perNode?: Draft;
}

function constraintsOf(
  origin: Field,
  key: string,
  operator: string,
  values: readonly string[],
  isRequired: boolean,
): Constraint[] {
  const reject = (reason: string): Constraint[] =>
    (isRequired ? origin.error(reason) : origin.note(`is ignored: ${reason}`)) ?? [];
  if (/^(beta\.)?kubernetes\.io\/os$/.test(key)) {
    const holds = operator === "Exists" || operator === (values.includes("linux") ? "In" : "NotIn");
    return holds ? [] : reject("all nodes run Linux: remove this requirement");
  }
  const label = builtInLabels.get(key) ?? key;
  switch (operator) {
    case "Exists":
      return [origin.with(label)];
    case "DoesNotExist":
      return [origin.with(`!${label}`)];
    case "NotIn":
      return values.map((value) => origin.with(`${label}!=${value}`));
    case "In": {
      const known = label === "arch" ? architectures.filter((one) => values.includes(one)) : [];
      if (known.length === architectures.length) return [];
      const choices = known.length > 0 ? known : values;
      if (isRequired && choices.length !== 1)
        return reject(
          "alternative values are not supported: give the nodes a common label, and require that",
        );
      return choices.map((value) => origin.with(`${label}=${value}`));
    }
    default:
      return reject("the operator must be In, NotIn, Exists or DoesNotExist");
  }
}

function termConstraints(term: Field<NodeSelectorTerm>, isRequired: boolean): Constraint[] {
  return [...term.get("matchExpressions").items(), ...term.get("matchFields").items()].flatMap((one) =>
    constraintsOf(
      one,
      one.get("key").value ?? "",
      one.get("operator").value ?? "",
      one.get("values").value ?? [],
      isRequired,
    ),
  );
}

function requiredConstraints(terms: Field<NodeSelectorTerm[]>): Constraint[] {
  const alternatives = terms
    .items()
    .filter(({ value }) => !isEmpty(value))
    .map((term) => termConstraints(term, true))
    .sort((a, b) => a.length - b.length);
  const admitsAll = architectures.every((arch) =>
    alternatives.some((term) => term.every(({ value }) => value === `arch=${arch}`)),
  );
  const [weakest = [], ...others] = admitsAll ? [] : alternatives;
  // A term that includes the weakest one admits no further node.
  if (
    !others.every((other) =>
      new Set(other.map(({ value }) => value)).isSupersetOf(new Set(weakest.map(({ value }) => value))),
    )
  )
    terms.error("alternative terms are not supported: give the nodes a common label, and require that");
  return weakest;
}

function nodeRulesOf({ pod }: Workload): Rules {
  const affinity = pod.get("affinity").get("nodeAffinity");
  return {
    on: [
      pod.get("nodeName").map((name) => `node=${name}`),
      ...pod
        .get("nodeSelector")
        .entries()
        .flatMap(([key, field]) => constraintsOf(field, key, "In", [field.value ?? ""], true)),
      ...requiredConstraints(affinity.get(required).get("nodeSelectorTerms")),
    ],
    prefer: affinity
      .get(preferred)
      .items()
      .map((term) => ({
        weight: term.get("weight").value ?? 0,
        constraints: termConstraints(term.get("preference"), false),
      })),
  };
}

interface PodTerm {
  readonly term: Field<PodAffinityTerm>;
  readonly selector: Selector;
  readonly isAnti: boolean;
  /** Undefined for a required term. */
  readonly weight: number | undefined;
}

/** Returns the pod affinity and anti-affinity terms. A term without a selector matches no pod, and is omitted. */
export function podTermsOf({ pod }: Workload): readonly PodTerm[] {
  return [false, true].flatMap((isAnti) => {
    const affinity = pod.get("affinity").get(isAnti ? "podAntiAffinity" : "podAffinity");
    return [
      ...affinity
        .get(required)
        .items()
        .map((term) => ({ term, weight: undefined })),
      ...affinity
        .get(preferred)
        .items()
        .map((item) => ({ term: item.get("podAffinityTerm"), weight: item.get("weight").value ?? 0 })),
    ]
      .filter(({ term }) => term.get("labelSelector").isSet)
      .map(({ term, weight }) => ({ term, weight, isAnti, selector: selectorOf(term.get("labelSelector")) }));
  });
}

function addPodTerm(
  rules: Rules,
  { term, selector, isAnti, weight }: PodTerm,
  workload: Workload,
  index: ObjectIndex,
): void {
  const namespaces = term.get("namespaces");
  if (namespaces.value?.some((name) => name !== workload.namespace)) {
    namespaces[weight === undefined ? "harmful" : "note"](
      "pods of other namespaces are not considered: use a nodeSelector",
    );
    if (!namespaces.value.includes(workload.namespace)) return;
  }
  const scope = term.get("namespaceSelector");
  if (
    weight === undefined &&
    scope.isSet &&
    !matches(selectorOf(scope), namespaceLabelsOf(workload.namespace, index))
  )
    scope.harmful("pods of other namespaces are not considered: use a nodeSelector");
  const selectsItself = matches(selector, workload.labels);
  const topology = builtInLabels.get(term.get("topologyKey").value);
  if (topology !== "node") {
    const key = term.get("topologyKey");
    if (topology === "zone" && isAnti && selectsItself)
      return weight === undefined ? key.warning(softSpread) : undefined;
    if (isAnti && selectsItself && isOnePod(workload, index) && index.select(selector).length === 1) return;
    return weight === undefined
      ? key.harmful(
          "a required term supports only kubernetes.io/hostname: use a nodeSelector, or a preferred term",
        )
      : key.note("the preference is ignored, because only kubernetes.io/hostname is supported");
  }
  // The list may stop once it is too long for `place`, even without the workload itself.
  const others = index
    .select(selector)
    .slice(0, constraintsMax + 2)
    .filter((other) => other !== workload);
  const servers = others.filter(({ isJob }) => !isJob);
  const constraints = (isAnti && weight === undefined ? others : servers).map(({ name }) =>
    term.with(`runs${isAnti ? "!=" : "="}${name}`),
  );
  if (weight !== undefined) rules.prefer.push({ weight, constraints });
  else if (isAnti) {
    rules.on.push(...constraints);
    if (selectsItself) rules.perNode = term.with(1);
  } else if (selectsItself && !workload.isJob) {
    term.warning("is only a preference, because the term selects the workload's own pods");
    rules.prefer.push({ weight: 100, constraints: [...constraints, term.with(`runs=${workload.name}`)] });
  } else if (constraints.length === 0) term.note("matches no workload yet, so the pods may run on any node");
  else if (constraints.length > 1)
    term.error("selects several workloads, but alternatives are not supported: select one");
  else rules.on.push(...constraints);
}

function isOnePod(workload: Workload, index: ObjectIndex): boolean {
  return !workload.isJob && !hasSeveralPods([workload], index);
}

function checkSpread(workload: Workload, index: ObjectIndex): void {
  for (const spread of workload.pod.get("topologySpreadConstraints").items()) {
    const [key, mode] = [spread.get("topologyKey"), spread.get("whenUnsatisfiable")];
    const isRequired = mode.value === "DoNotSchedule";
    if (!["node", "zone"].includes(builtInLabels.get(key.value) ?? ""))
      key[isRequired && !isOnePod(workload, index) ? "harmful" : "note"](
        "Muster spreads replicas only over zones and nodes: give the machines zones, and use topology.kubernetes.io/zone",
      );
    else if (isRequired) mode.warning(softSpread);
  }
}

export function placeOf(
  workload: Workload,
  index: ObjectIndex,
  volumeTerms: readonly Field<NodeSelectorTerm[]>[],
): Draft {
  const { pod } = workload;
  checkSpread(workload, index);
  const rules = nodeRulesOf(workload);
  rules.on.push(...volumeTerms.flatMap(requiredConstraints));
  for (const term of podTermsOf(workload)) addPodTerm(rules, term, workload, index);
  const prefer = rules.prefer
    .toSorted((a, b) => b.weight - a.weight)
    .flatMap(({ constraints }) => constraints);
  prefer[constraintsMax]?.note(`only the ${constraintsMax} preferences with the highest weights are used`);
  const tolerate = pod
    .get("tolerations")
    .items()
    .map((toleration) => {
      const key = toleration.get("key");
      // Muster's taints act like NoSchedule.
      if (!key.value && (toleration.value?.effect || "NoSchedule") === "NoSchedule")
        return toleration.with(anyTaint);
      // No node can have a taint with an invalid name.
      return key.map((name) => (taintPattern.test(name) ? name : undefined));
    });
  const everywhere = workload.kind === "DaemonSet";
  if (everywhere && tolerate.length < constraintsMax) tolerate.push(pod.with(cordonTaint));
  return pod.with({
    on: pod.get("affinity").or(pod.get("nodeSelector")).with(rules.on),
    prefer: prefer.slice(0, constraintsMax),
    tolerate: pod.get("tolerations").with(tolerate),
    // After `muster scale`, a second replica must not open the same PersistentVolume.
    perNode: bindingOf(workload.root.value).hostVolumes === undefined ? rules.perNode : 1,
    everywhere,
  });
}
