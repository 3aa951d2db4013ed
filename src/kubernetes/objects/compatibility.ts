/** Collects the facts about a namespace's deployments that its translation depends on. */
import { tokenLabel } from "../translate/names.ts";
import { keyOf, type KubernetesObject, idOf, type Diagnostic } from "../object.ts";
import { isWorkload } from "../resources.ts";
import { valueAt } from "../schema/json.ts";
import type { PodApi, Compatibility } from "../translate/translation.ts";
import { hasSamePod } from "./records.ts";
import type { ChangeContext, NamespaceSnapshot } from "./snapshot.ts";

/** `objects` are those of the namespace after the change. */
export function compatibilityOf(
  snapshot: NamespaceSnapshot,
  objects: readonly KubernetesObject[],
  context: ChangeContext,
): Compatibility {
  const byId = new Map(objects.map((object) => [idOf(keyOf(object)), object]));
  const isStored = ({ object: key, path }: Pick<Diagnostic, "object" | "path">): boolean => {
    const [before, after] = [snapshot.get(key)?.object, byId.get(idOf(key))];
    return before !== undefined && Bun.deepEquals(fieldAt(before, path), fieldAt(after, path));
  };
  const running = new Map(snapshot.deployments.values().map(({ spec }) => [spec.name, spec]));
  return {
    hasPartialViews: context.hasPartialViews,
    podApi: podApiOf(snapshot, objects),
    isStored,
    running,
    finished: new Set(
      objects.filter((one) => hasFinished(one, snapshot)).map(({ metadata }) => metadata.name),
    ),
    failed: new Set(
      snapshot.deployments
        .values()
        .flatMap(({ name, job }) => ((job?.last?.result ?? "ok") !== "ok" ? [name] : [])),
    ),
  };
}

function hasFinished(object: KubernetesObject, snapshot: NamespaceSnapshot): boolean {
  const { job, replicas = [] } = snapshot.deployments.get(object.metadata.name) ?? {};
  const hasEnded =
    object.kind === "Job"
      ? job?.last !== undefined && job.working === undefined
      : object.kind === "Pod" && replicas[0]?.phase === "completed";
  const stored = hasEnded ? snapshot.get(keyOf(object)) : undefined;
  return stored !== undefined && hasSamePod(stored.object, object);
}

export function podApiOf(snapshot: NamespaceSnapshot, objects: readonly KubernetesObject[]): PodApi {
  const running = objects.filter(isWorkload).flatMap((object) => {
    const [stored, view] = [snapshot.get(keyOf(object)), snapshot.deployments.get(object.metadata.name)];
    if (stored === undefined || view === undefined || stored.isHeld === true) return [];
    if (!hasSamePod(stored.object, object)) return [];
    return [[view.name, tokenLabel in view.spec.template.labels] as const];
  });
  return { credentials: snapshot.podCredentials, running: new Map(running) };
}

export function fieldAt(object: unknown, path: Diagnostic["path"]): unknown {
  return path.reduce<unknown>(
    (value, key) => (Array.isArray(value) ? value[Number(key)] : valueAt(value, String(key))),
    object,
  );
}
