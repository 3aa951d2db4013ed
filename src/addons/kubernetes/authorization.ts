/**
 * Muster's roles in Kubernetes' terms. The agent enforces the roles; these functions answer `kubectl auth`,
 * and refuse a request before its body is read.
 */
import * as v from "valibot";
import type { Resource } from "../../kubernetes/resources.ts";
import { hasRoleIn, systemNamespace, type Caller, type Role } from "../../model/permissions/caller.ts";
import { servedResources } from "./discovery.ts";
import type { Target } from "./reader.ts";
import { kindsForViewers } from "./reading/objects/kinds.ts";
import { StatusError } from "./status-error.ts";
import { parseAs, readBody } from "./writing/request-body.ts";

/** Returns why the caller may not read the target, or change or enter it. Returns undefined if the caller may. */
export function denialOf(caller: Caller, isRead: boolean, target: Target): string | undefined {
  const [role, namespace] = requirementOf(isRead, target);
  if (hasRoleIn(caller, role, namespace)) return undefined;
  const granted = caller.namespaces === undefined ? "" : ` in ${caller.namespaces.join(", ")}`;
  const needed = namespace === undefined ? "" : ` in the namespace ${namespace}`;
  const next =
    namespace === systemNamespace && !target.resource.namespaced
      ? "the object is cluster-scoped, so leave it out or have an operator apply it"
      : "an operator can grant it with muster access add";
  return `${caller.name} has the ${caller.role} role${granted}, and this request needs the ${role} role${needed}; ${next}`;
}

function requirementOf(
  isRead: boolean,
  { resource, namespace, name }: Target,
): readonly [Role, string | undefined] {
  if (resource.kind === "Node") return [isRead ? "viewer" : "operator", undefined];
  if (resource.kind === "Namespace") return [isRead ? "viewer" : "editor", name];
  if (isRead && (resource.storage !== "document" || kindsForViewers.includes(resource.kind)))
    return ["viewer", resource.namespaced ? namespace : undefined];
  return ["editor", resource.namespaced ? namespace : systemNamespace];
}

const text = v.nullish(v.string(), "");
const attributesSchema = v.object({
  verb: text,
  group: text,
  resource: text,
  subresource: text,
  namespace: text,
  name: text,
});
const accessReviewSchema = v.object({ spec: v.object({ resourceAttributes: v.nullish(attributesSchema) }) });

interface Reviewer {
  readonly userInfo: object;
  denialOf(attributes: v.InferOutput<typeof attributesSchema>): string | undefined;
}

export function reviewerOf(caller: Caller): Reviewer {
  return {
    userInfo: {
      username: caller.name,
      groups: [`muster:${caller.role}`],
      extra: { namespaces: caller.namespaces },
    },
    denialOf({ verb, resource: plural, subresource, namespace, name }) {
      const resource = servedResources.find((one) => one.plural === plural);
      if (resource === undefined) return caller.role === "operator" ? undefined : "";
      const isRead = ["get", "list", "watch"].includes(verb) && !entersContainer(subresource);
      return denialOf(caller, isRead, {
        resource,
        namespace: namespace || undefined,
        name: name || undefined,
      });
    },
  };
}

export async function serveReview(
  { apiVersion, kind }: Resource,
  request: Request,
  reviewer: Reviewer,
): Promise<Response> {
  if (request.method !== "POST") throw new StatusError("MethodNotAllowed", `a ${kind} can only be created`);
  const respond = (fields: object): Response =>
    Response.json({ apiVersion, kind, metadata: {}, ...fields }, { status: 201 });
  if (kind === "SelfSubjectReview") return respond({ status: { userInfo: reviewer.userInfo } });
  const { spec } = parseAs(accessReviewSchema, await readBody(request));
  const reason = spec.resourceAttributes ? reviewer.denialOf(spec.resourceAttributes) : undefined;
  return respond({ spec, status: { allowed: reason === undefined, reason } });
}

export function entersContainer(subresource: string | undefined): boolean {
  return subresource === "exec" || subresource === "attach" || subresource === "portforward";
}
