/** The options and preconditions that all writes share. */
import * as v from "valibot";
import type { KubernetesObject, ObjectKey } from "../../../kubernetes/object.ts";
import type { StoredObject } from "../../../kubernetes/objects/stored-object.ts";
import type { Target } from "../reader.ts";
import { objectError } from "../responses.ts";
import type { Session } from "../sessions.ts";
import { StatusError } from "../status-error.ts";
import { parseAs } from "./request-body.ts";

export interface WriteRequest {
  readonly session: Session;
  readonly target: Target;
  readonly request: Request;
  readonly dryRun: boolean;
  readonly fieldValidation: "Strict" | "Warn" | "Ignore";
  readonly fieldManager?: string | undefined;
  /** Gets the object that the request asks for, before it is validated. */
  readonly onObject?: (value: unknown) => void;
}

const optionsSchema = v.object({
  dryRun: v.optional(v.literal("All")),
  fieldValidation: v.optional(v.picklist(["Strict", "Warn", "Ignore"]), "Warn"),
  fieldManager: v.optional(v.pipe(v.string(), v.maxLength(128))),
});

export function writeRequestOf(session: Session, target: Target, request: Request): WriteRequest {
  if (target.resource.namespaced && target.namespace === undefined)
    throw new StatusError(
      "MethodNotAllowed",
      `a write to ${target.resource.plural} needs a namespace in its path`,
    );
  const options = parseAs(optionsSchema, Object.fromEntries(new URL(request.url).searchParams));
  return { session, target, request, ...options, dryRun: options.dryRun !== undefined };
}

export function keyIn({ resource, namespace, name = "" }: Target): ObjectKey {
  return { kind: resource.kind, namespace, name };
}

export const preconditionsSchema = v.nullish(
  v.object({ uid: v.nullish(v.string()), resourceVersion: v.nullish(v.string()) }),
  {},
);

export type Preconditions = v.InferOutput<typeof preconditionsSchema>;

export function preconditionsIn(body: unknown): Preconditions {
  return parseAs(v.object({ metadata: preconditionsSchema }), body).metadata;
}

/** The last six digits of a resourceVersion are the object's revision. The others differ between servers. */
function revisionIn({ kind }: KubernetesObject, resourceVersion: string): number {
  // A Lease has the exact version of its stored value.
  return Number(kind === "Lease" ? resourceVersion : resourceVersion.slice(-6));
}

/** Pairs an object from the reader with its revision. */
export function withRevision(object: KubernetesObject): StoredObject {
  return { object, revision: revisionIn(object, object.metadata.resourceVersion ?? "") };
}

export function checkPreconditions(
  { resource }: Target,
  { uid, resourceVersion }: Preconditions,
  { object, revision }: StoredObject,
): void {
  const conflict = (text: string) =>
    objectError("Conflict", resource, object.metadata.name, `${text}; read it again and retry`);
  if (uid && uid !== (object.metadata.uid ?? uid)) throw conflict("has another uid");
  if (resourceVersion && revisionIn(object, resourceVersion) !== revision)
    throw conflict("has been modified");
}
