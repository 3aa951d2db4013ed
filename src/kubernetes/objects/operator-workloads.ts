/**
 * Keeps editors from changing an operator-only workload through the objects around it. The agent protects the
 * documents that the workload uses. This file covers new documents, and the labels of other workloads.
 */
import type { DeploymentSpec } from "../../model/deployment/spec.ts";
import { isCaller, mergeRanges, portsAllowedTo } from "../../model/network/reach.ts";
import { specProblem } from "../../model/permissions/confinement.ts";
import { documentChangeProblem } from "../../model/permissions/document-changes.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { formatKey, keyOf, type KubernetesObject, type ObjectKey } from "../object.ts";
import { isWorkload } from "../resources.ts";
import { valueAt } from "../schema/json.ts";
import { sourcesOf } from "../translate/dependencies.ts";
import { digestOf } from "../translate/names.ts";
import { translate } from "../translate/translate.ts";
import type { TranslatedWorkload, TranslationInput } from "../translate/translation.ts";
import type { DeploymentChange } from "./deployment-change.ts";
import { canonicalJson, documentKeyOf } from "./records.ts";
import { helmReleasePrefix, type ChangeContext, type NamespaceSnapshot } from "./snapshot.ts";
import type { ObjectRecord, StoredObject } from "./stored-object.ts";
import { withoutEmptyReach } from "../../model/network/destinations.ts";
import { publicAnnotation } from "../translate/node-ports.ts";

export interface Surroundings {
  /** The workload after the change. */
  readonly record: Omit<StoredObject, "revision">;
  readonly snapshot: NamespaceSnapshot;
  /** Has all objects after the change. */
  readonly input: TranslationInput;
  readonly context: ChangeContext;
}

/** Returns the spec that the workload would have among other objects. */
function specAmong(
  objects: readonly KubernetesObject[],
  { record, input }: Surroundings,
): DeploymentSpec | undefined {
  const { workloads } = translate({ ...input, objects, changed: [record.object] });
  return workloads.find(({ key }) => key.name === record.object.metadata.name)?.spec;
}

function specBeforeChange(surroundings: Surroundings): DeploymentSpec | undefined {
  const { snapshot, input } = surroundings;
  const outside = input.objects.filter((one) => documentKeyOf(keyOf(one)).namespace !== snapshot.namespace);
  return specAmong([...snapshot.objects.map(({ object }) => object), ...outside], surroundings);
}

function isByEditor(key: ObjectKey, snapshot: NamespaceSnapshot): boolean {
  return snapshot.documents.get(documentKeyOf(key).name)?.byEditor === true;
}

/** Returns the workload's spec without the documents that editors have written, except those of `keptKind`. */
export function trustedSpec(
  spec: DeploymentSpec,
  surroundings: Surroundings,
  keptKind?: string,
): DeploymentSpec | undefined {
  const { input, snapshot } = surroundings;
  const trusted = input.objects.filter((one) => one.kind === keptKind || !isByEditor(keyOf(one), snapshot));
  return trusted.length === input.objects.length ? spec : specAmong(trusted, surroundings);
}

/** Returns the objects, except editors' documents that the workload did not use before it had recorded sources. */
function acceptedObjects({ record, input, snapshot }: Surroundings): readonly KubernetesObject[] {
  const { sources } = snapshot.get(keyOf(record.object)) ?? { sources: new Array<string>() };
  return input.objects.filter(
    (one) => !isByEditor(keyOf(one), snapshot) || (sources?.includes(documentKeyOf(keyOf(one)).name) ?? true),
  );
}

/** Returns whether an editor's new document has an effect, such as keeping a rule that an operator removes. */
export function dependsOnNewDocument(spec: DeploymentSpec, surroundings: Surroundings): boolean {
  const accepted = acceptedObjects(surroundings);
  return (
    accepted.length < surroundings.input.objects.length &&
    !Bun.deepEquals(spec, specAmong(accepted, surroundings))
  );
}

/** Returns the fields that the record of an operator-only workload has in addition. */
export function sourceFields(
  { key, spec }: TranslatedWorkload,
  surroundings: Surroundings,
): Pick<ObjectRecord, "sources" | "ownDigest"> {
  const { record, snapshot } = surroundings;
  const running = snapshot.deployments.get(key.name)?.spec ?? spec;
  if ((specProblem(spec) ?? specProblem(running)) === undefined)
    return { sources: undefined, ownDigest: undefined };
  // `helm rollback` applies the manifests in the release's Secrets.
  const release = record.object.metadata.annotations?.["meta.helm.sh/release-name"];
  const accepted = acceptedObjects(surroundings);
  const sources = [
    ...sourcesOf(key, accepted)
      .map(documentKeyOf)
      .flatMap(({ namespace, name }) => (namespace === key.namespace ? name : [])),
    ...(release === undefined ? [] : [`Secret.${helmReleasePrefix}${release}.v*`]),
  ];
  const own = specAmong([record.object, ...accepted.filter((one) => !isWorkload(one))], surroundings);
  // A LoadBalancer was always public, so its digest from before `exposure` must stay valid.
  const isStated = accepted.some(
    ({ metadata: { name, annotations = {} } }) =>
      publicAnnotation in annotations && sources.includes(`Service.${name}`),
  );
  const compared = { ...own, replicas: undefined, exposure: isStated ? own?.exposure : undefined };
  return { sources, ownDigest: digestOf(sources, canonicalJson(compared)) };
}

/**
 * Returns whether an operator-only deployment stays as it is, even if its spec is outdated. An editor cannot
 * update the deployment, and an operator must not unknowingly pass on an editor's change to another workload.
 */
export function isLeftAlone(
  { key, before, spec }: DeploymentChange,
  workload: TranslatedWorkload,
  surroundings: Surroundings,
): boolean {
  const { record, snapshot, input, context } = surroundings;
  const current = snapshot.get(key);
  if (before === undefined || current === undefined || specProblem(before.spec) === undefined) return false;
  const isSame = context.isOperator
    ? record.ownDigest === current.ownDigest && input.changed?.some(isWorkload) !== true
    : Bun.deepEquals([record.object, spec.application], [current.object, current.application]);
  return (
    isSame && (input.changed === undefined || Bun.deepEquals(workload.spec, specBeforeChange(surroundings)))
  );
}

/** Returns whether a document of an editor changes a field of the running spec. */
export function isChangedByEditor(
  spec: DeploymentSpec,
  running: DeploymentSpec | undefined,
  trusted: DeploymentSpec | undefined,
): boolean {
  return Object.keys({ ...spec, ...trusted }).some((field) =>
    [trusted, running ? withoutEmptyReach(running) : trusted].every(
      (other) => !Bun.deepEquals(valueAt(spec, field), valueAt(other, field)),
    ),
  );
}

export function editorsObjectsError(key: ObjectKey, { input, snapshot }: Surroundings): string {
  const names = sourcesOf(key, input.objects)
    .filter((one) => isByEditor(one, snapshot))
    .map(formatKey);
  return `${formatKey(key)} needs an operator, but depends on an object that an editor wrote (${names.slice(0, 5).join(", ") || "see byEditor in muster document ls --json"}); delete that object, and apply it as an operator`;
}

/** Checks that the labels of a workload, which an editor may have stored, give it no new access or influence. */
export function labelsError(
  { key, spec, before }: DeploymentChange,
  surroundings: Surroundings,
): string | undefined {
  if (before === undefined || specProblem(before.spec) === undefined) return undefined;
  const { objects, changed = [] } = surroundings.input;
  const gaining = objects.filter(
    (one) => isWorkload(one) && !changed.includes(one) && gains(one, before.spec, spec),
  );
  const earlier = gaining.length === 0 ? undefined : specBeforeChange(surroundings);
  const [other] = gaining.filter((one) => earlier && gains(one, before.spec, earlier)).map(keyOf);
  return (
    other &&
    `${formatKey(key)} needs an operator, but its network policy, affinity or disruption budget now matches ${formatKey(other)}, which an editor may have labeled; delete ${other.name}, or confirm it with muster apply as an operator`
  );
}

/** Returns whether only `after` admits the workload to some port, or names it in a placement rule or budget. */
function gains(
  { metadata: { name } }: KubernetesObject,
  before: DeploymentSpec,
  after: DeploymentSpec,
): boolean {
  const caller = `${after.namespace}/${name}`;
  const isNamed = ({ place: { on = [], prefer = [] } = {}, disruption }: DeploymentSpec): boolean =>
    (before.disruption !== undefined && disruption?.with?.includes(name)) ||
    [...on, ...prefer].some((rule) => rule === `runs=${caller}` || rule === `runs!=${caller}`);
  if (isNamed(after) && !isNamed(before)) return true;
  if (before.private !== true || isCaller(before.allow ?? [], caller)) return false;
  const ports = portsAllowedTo(before.allowPorts ?? [], [caller]);
  const wanted = after.allowPorts?.find(({ from }) => from === caller)?.ports ?? [];
  return after.allow?.includes(caller) === true || !Bun.deepEquals(mergeRanges([...ports, ...wanted]), ports);
}

/** Returns the error that the agent would give an editor who changes or deletes the object. `alias` is its new one. */
export function editorProblem(
  key: ObjectKey,
  { deployments, documents }: NamespaceSnapshot,
  alias?: string,
): Problem | undefined {
  const running = isWorkload(key) ? deployments.get(key.name) : undefined;
  if (running !== undefined) return specProblem(running.spec);
  const stored = documents.get(documentKeyOf(key).name);
  return documentChangeProblem([...deployments.values()], documentKeyOf(key), stored, alias);
}

export function isOperatorOnly({ before }: DeploymentChange): boolean {
  return before !== undefined && specProblem(before.spec) !== undefined;
}
