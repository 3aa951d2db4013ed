/**
 * The pure function from a namespace's objects to deployment specs. Services, Ingresses, policies and
 * autoscalers become fields of the workloads that they select.
 */
import { writesToHost, canStartFirst } from "../../model/deployment/template.ts";
import { specProblem } from "../../model/permissions/confinement.ts";
import { checkAccount } from "./pod/service-account.ts";
import { formatKey, idOf, keyOf, type Diagnostic, type KubernetesObject } from "../object.ts";
import { scalingOf, translateAutoscalers, type Autoscaler } from "./autoscalers.ts";
import { affectedBy, dependentsOf } from "./dependencies.ts";
import { parseDraft, type Draft } from "./draft.ts";
import { jobFields } from "./jobs.ts";
import { isOutdated, withKeptTemplate, withoutRefusedField } from "./kept-template.ts";
import { Budget, selectsTooMany } from "./limits.ts";
import { reportUnconverted, verifyingWorkloadsOf } from "./network/guards.ts";
import { allRoutesOf, translateHosts, type Host } from "./network/hosts.ts";
import { accessOf, translatePolicies, type Policy } from "./network/policies.ts";
import { translateServices, type Services } from "./network/services.ts";
import { ObjectIndex, type MultiMap } from "./object-index.ts";
import { allowsManyPods } from "./pod/claim-fields.ts";
import { MountedClaims } from "./pod/claims.ts";
import { obstacleMessage, operatorOnlyReason } from "./pod/member-claims.ts";
import { placeOf } from "./pod/placement.ts";
import { podFields } from "./pod/pod.ts";
import { declaredPortsOf } from "./pod/ports.ts";
import { References } from "./pod/references.ts";
import { checkServiceLinks } from "./pod/service-links.ts";
import { Volumes } from "./pod/volumes.ts";
import { rolloutOf, type Rollout } from "./rollouts.ts";
import { checkObject } from "./rules/check-object.ts";
import type { TranslatedWorkload, Translation, TranslationInput } from "./translation.ts";
import type { Workload } from "./workload.ts";
import { checkDefaultResources, checkEgress } from "./unenforced.ts";
import { addPullLogins } from "./pod/pull-secrets.ts";
import { checkSharedClaim, translateBudgets } from "./disruption-budgets.ts";
import type { Field } from "./field.ts";
import { fittingItems } from "./network/hosts-size.ts";

interface Context extends Services {
  readonly index: ObjectIndex;
  readonly diagnostics: readonly Diagnostic[];
  readonly hosts: MultiMap<Workload, Host>;
  readonly verifiers: ReadonlySet<Workload>;
  readonly policies: MultiMap<Workload, Policy>;
  readonly budgets: ReadonlyMap<Workload, Field<Draft>>;
  readonly autoscalers: MultiMap<Workload, Autoscaler>;
  /** Collects the names of the workloads whose kept template is outdated. */
  readonly outdated: Set<string>;
}

export function translate(input: TranslationInput): Translation {
  return translateReduced(input, input, []);
}

/** `input` is `sent` without the fields that only an earlier translation accepted. `refusals` are their errors. */
function translateReduced(
  sent: TranslationInput,
  input: TranslationInput,
  refusals: readonly Diagnostic[],
): Translation {
  const { objects, changed, compatibility } = input;
  const diagnostics: Diagnostic[] = [];
  const index = new ObjectIndex(objects, diagnostics, compatibility);
  if (selectsTooMany(index)) return { workloads: [], diagnostics };
  const context: Context = {
    index,
    diagnostics,
    hosts: translateHosts(index),
    verifiers: new Set(verifyingWorkloadsOf(allRoutesOf(index), index)),
    ...translateServices(index, compatibility?.hasPartialViews === true),
    policies: translatePolicies(index),
    budgets: translateBudgets(index),
    autoscalers: translateAutoscalers(index),
    outdated: new Set(),
  };
  reportUnconverted(allRoutesOf(index), index, input);
  checkEgress(index);
  checkDefaultResources(index);
  const written = new Set((changed ?? objects).map((object) => idOf(keyOf(object))));
  const affected = changed === undefined ? new Set(index.workloads) : affectedBy(changed, index);
  const covered = index.roots.filter(
    (root) =>
      written.has(idOf(root.object)) || dependentsOf(root, index).some((workload) => affected.has(workload)),
  );
  for (const root of covered) checkObject(root, index);

  // A spec must not run without the restrictions of an object that is refused.
  const refused = new Set(diagnostics.filter(isError).map(({ object }) => object));
  const blocked = new Set(
    covered.filter(({ object }) => refused.has(object)).flatMap((root) => dependentsOf(root, index)),
  );
  const workloads: TranslatedWorkload[] = [];
  const budget = new Budget();
  for (const workload of index.workloads.filter((one) => affected.has(one))) {
    const translated = translateWorkload(workload, context);
    if (!budget.spend(workload, translated)) break;
    if (translated !== undefined && !blocked.has(workload)) workloads.push(translated);
  }
  if (compatibility !== undefined && context.outdated.size > 0) {
    const kept = new Map(compatibility.kept?.entries().filter(([name]) => !context.outdated.has(name)));
    return translate({ ...sent, compatibility: { ...compatibility, kept } });
  }
  const errors = diagnostics.filter(isError);
  for (const workload of errors.length === 0 ? [] : affected) {
    const reduced = withoutRefusedField(workload, objects, errors);
    if (reduced !== undefined)
      return translateReduced(sent, { ...input, objects: reduced.objects }, [...refusals, reduced.error]);
  }
  const omitted = refusals.map((one): Diagnostic =>
    workloads.some(({ key }) => idOf(key) === idOf(one.object))
      ? {
          ...one,
          severity: "warning",
          message: `${one.message}; the pods keep running, but a new pod template with this value is refused`,
        }
      : one,
  );
  const coveredKeys = new Set(covered.map(({ object }) => object));
  const relevant = diagnostics.filter(({ severity, object }) =>
    severity === "note" ? written.has(idOf(object)) : coveredKeys.has(object),
  );
  const rated = relevant.map((one): Diagnostic =>
    one.isHarmful && !compatibility?.isStored(one) ? { ...one, severity: "error" } : one,
  );
  return { workloads, diagnostics: withoutRepeats([...omitted, ...rated]) };
}

function isError({ severity }: Diagnostic): boolean {
  return severity === "error";
}

/** Keeps a field's first error, and an object's first note about fields of the same name. */
function withoutRepeats(diagnostics: readonly Diagnostic[]): readonly Diagnostic[] {
  const groups = Map.groupBy(diagnostics, ({ severity, object, path, message }) =>
    JSON.stringify([
      severity,
      idOf(object),
      severity === "note" ? path.at(-1) : path,
      severity === "error" || message,
    ]),
  );
  return [...groups.values()].flatMap((group) => group.slice(0, 1));
}

function translateWorkload(
  workload: Workload,
  context: Context,
  isOperatorOnly = false,
): TranslatedWorkload | undefined {
  const { index, diagnostics } = context;
  const { root, namespace, pod, kept } = workload;
  const start = diagnostics.length;
  const hasFailed = (): boolean => diagnostics.slice(start).some(isError);
  const name = root.as<KubernetesObject>().get("metadata").get("name");
  if (kept !== undefined && !kept.runsOnce)
    name.note(
      "the pods keep the behavior of an earlier release of Muster until their template changes, as with kubectl rollout restart",
    );
  const other = index.workloadsNamed(workload.name).find((one) => one !== workload);
  if (other !== undefined)
    name.error(
      `${formatKey(other)} has the same name, and each workload becomes a deployment of its name: rename one`,
    );
  checkAccount(workload, index);
  checkServiceLinks(workload, index, isOperatorOnly);

  const references = new References(index, isOperatorOnly);
  addPullLogins(workload, index, references);
  const claims = new MountedClaims(workload, index);
  const volumes = new Volumes(workload, references, claims);
  const published = context.published.get(workload);
  // A placeholder depends on another workload, which an editor may create or delete.
  const hosts = context.hosts.get(workload).filter(({ isPlaceholder }) => !(isPlaceholder && isOperatorOnly));
  const hostPorts = declaredPortsOf(workload).filter((port) => port.published !== undefined);
  const replica = podFields(workload, references, volumes, context.templatePorts.get(workload));
  const scaling = scalingOf(workload, context.autoscalers.get(workload));
  const rollout: Rollout = workload.isJob ? { fields: jobFields(workload) } : rolloutOf(workload);
  const draft = root.with({
    name,
    ...replica,
    ...scaling.fields,
    ...rollout.fields,
    disruption: context.budgets.get(workload),
    ...claims.fields(scaling.replicasMax),
    ...accessOf(workload, context.policies.get(workload), [...published, ...hostPorts], hosts),
    place: placeOf(workload, index, claims.nodeTerms()),
    aliases: context.aliases.get(workload),
    hosts: hosts.at(-1)?.item.with(fittingItems(hosts, index)),
    programs:
      hosts.length === 0 && context.verifiers.has(workload) && !workload.isJob ? { entrance: [] } : undefined,
    configSets: references.sets.size === 0 ? undefined : pod.with(Object.fromEntries(references.sets)),
    configs: references.configs.size === 0 ? undefined : pod.with(Object.fromEntries(references.configs)),
  });
  const wanted = hasFailed() ? undefined : parseDraft(draft, namespace);
  if (wanted === undefined || hasFailed()) return undefined;
  const missing = [...references.missing, ...claims.awaited.runs].sort();
  const isComplete = missing.length + claims.awaited.claims.size === 0;
  if (kept !== undefined && isComplete && isOutdated(kept, wanted)) context.outdated.add(workload.name);
  const spec = kept === undefined ? wanted : withKeptTemplate(wanted, kept, references.contents);
  // Only the finished spec shows whether the workload is operator-only.
  const dependsOnRole =
    workload.hasToken || references.sets.size > 0 || hosts.some((one) => one.isPlaceholder);
  if (dependsOnRole && !isOperatorOnly && specProblem(spec) !== undefined)
    return translateWorkload(workload, context, true);

  // An editor's workload may have written the data.
  const [awaited] = workload.kind === "StatefulSet" ? claims.awaited.claims.keys() : [];
  if (awaited !== undefined && specProblem(spec) !== undefined)
    return name.error(obstacleMessage(awaited, workload.name, operatorOnlyReason));

  checkSharedClaim(workload, spec, context.budgets.get(workload));

  // Two versions share a claim only if its access mode says that the program expects other pods.
  const wantsOverlap = claims.all.length > 0 ? claims.all.every(allowsManyPods) : rollout.needsSurge === true;
  const overlaps =
    wantsOverlap &&
    !workload.isJob &&
    spec.update?.order === undefined &&
    !writesToHost(spec.template) &&
    canStartFirst(spec.template, "start-first");
  return {
    key: root.object,
    spec: overlaps ? { ...spec, update: { ...spec.update, order: "start-first" } } : spec,
    missing,
    awaitedData: [...claims.awaited.claims.values()],
    dataMoves: claims.awaited.moves,
    awaitsRun: claims.awaited.runs.size > 0,
    isPaused: rollout.isPaused === true,
    hasDeletedClaim: claims.all.some((claim) => claims.isGone(claim)),
    hasHostVolume: claims.hasHostVolume,
    isKept: kept !== undefined,
  };
}
