/** Finds the objects in rendered charts and in `kubectl get` output that must not be applied. */
import * as v from "valibot";
import type { Diagnostic } from "../object.ts";
import { isWorkload, resourceOf } from "../resources.ts";

export const hookAnnotation = "helm.sh/hook";

/** The fields that are read before validation, because a skipped object need not be supported. */
const headerSchema = v.object({
  kind: v.string(),
  metadata: v.object({
    name: v.nullish(v.string()),
    uid: v.nullish(v.string()),
    annotations: v.nullish(v.object({ [hookAnnotation]: v.nullish(v.string()) })),
    ownerReferences: v.nullish(v.array(v.object({ kind: v.string(), name: v.string() }))),
  }),
});

export type Header = v.InferOutput<typeof headerSchema>;

export function headerOf(value: unknown): Header | undefined {
  const parsed = v.safeParse(headerSchema, value);
  return parsed.success ? parsed.output : undefined;
}

export interface Treatment extends Omit<Diagnostic, "object"> {
  readonly isSkipped: boolean;
}

/** Returns undefined for an ordinary object. `names` has `KIND/NAME` for each object in the files. */
export function treatmentOf({ kind, metadata }: Header, names: ReadonlySet<string>): Treatment | undefined {
  const skipped = { severity: "note", isSkipped: true } as const;
  const owner = metadata.ownerReferences?.find(
    (one) => isWorkload(one) && names.has(`${one.kind}/${one.name}`),
  );
  if (owner !== undefined && isWorkload({ kind }))
    return {
      ...skipped,
      path: ["metadata", "ownerReferences"],
      message: `this ${kind} is skipped, because its ${owner.kind} is in the files too`,
    };
  if (typeof metadata.uid === "string" && resourceOf(kind)?.storage === "computed")
    return {
      ...skipped,
      path: ["kind"],
      message: `this exported ${kind} is skipped, because Muster computes its own`,
    };
  const events = metadata.annotations?.[hookAnnotation]?.toLowerCase().match(/[a-z-]+/g) ?? [];
  if (events.length === 0) return undefined;
  const path = ["metadata", "annotations", hookAnnotation];
  if (events.some((event) => event.endsWith("-install"))) {
    const message = "this hook starts together with the other workloads; only helm runs hooks in order";
    return isWorkload({ kind }) ? { severity: "note", isSkipped: false, path, message } : undefined;
  }
  // An upgrade hook is often a migration that the new version needs.
  const severity = events.some((event) => event.endsWith("-upgrade")) ? "warning" : "note";
  return {
    ...skipped,
    severity,
    path,
    message: "this hook is skipped; only helm runs test, upgrade, rollback and delete hooks",
  };
}
