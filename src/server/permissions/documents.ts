/** Wraps the API for documents for a caller who is not an operator. */
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { isReleaseHistory, outdatedRunsName } from "../../model/deployment/release.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { isAllowed, type Caller } from "../../model/permissions/caller.ts";
import { viewProblem } from "../../model/permissions/confinement.ts";
import { documentChangeProblem } from "../../model/permissions/document-changes.ts";
import { valueOf, type Problem } from "../../model/problems/problem.ts";
import type { Document, DocumentKey, DocumentSpec } from "../../model/storage/document.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { operatorsOnly } from "./caller-errors.ts";
import { requirePermission } from "./forbidden-errors.ts";
import { hashMapper, mapHistory } from "./masks.ts";
import { listForCaller } from "./namespace-filters.ts";
import { redacted } from "./redact.ts";

export function documentsFor(node: NodeApi, caller: Caller): NodeApi["documents"] {
  const { documents: api, deployments } = node;
  const isDeployer = caller.role === "deployer";
  const checked = async <T>(
    key: DocumentKey,
    alias: string | undefined,
    write: (current?: Document) => Promise<Outcome<T, Problem>>,
  ): Promise<Outcome<T, Problem>> => {
    const listed = await deployments.list(key.namespace, { complete: true });
    const mayBeOwned = listed.some((one) => !isKnown(one) || viewProblem(one) !== undefined);
    const found = mayBeOwned || alias !== undefined ? await api.get(key) : undefined;
    const isUnread = found?.ok === false && found.error.code !== "not-found";
    if (isUnread && alias !== undefined) return found;
    const current = found?.ok ? found.value : undefined;
    // A document that cannot be read counts as an operator's.
    const problem = documentChangeProblem(listed, key, isUnread ? key : current, alias);
    return problem === undefined ? write(current) : refused(problem);
  };
  return {
    async list(namespace, options) {
      requirePermission(caller, "look", namespace);
      return listForCaller(caller, namespace, (one) => api.list(one, options));
    },
    async get(key, options) {
      const found = await api.get(key, options);
      if (!found.ok || isAllowed(caller, "reveal", key.namespace)) return found;
      // `authorize` admits a viewer only for a release history, and a deployer also for the markers that `apply` reads.
      if (found.value.secret === true) requirePermission(caller, "reveal", key.namespace);
      const document = found.value;
      const content = isReleaseHistory(key)
        ? mapHistory("mask", node, document, isAllowed(caller, "deploy", key.namespace))
        : key.name === outdatedRunsName
          ? hashMapper("mask", node, key.namespace)(document.content)
          : document.content;
      return ok({ ...redacted(caller, document, key.namespace, node), content });
    },
    put: (given, conditions) =>
      checked(given, given.alias, async (current) => {
        const { namespace, name } = given;
        // `authorize` admits a deployer only for a release history, which needs no flags.
        const spec: DocumentSpec = isDeployer
          ? { namespace, name, content: mapHistory("unmask", node, given) }
          : given;
        const ifMatch = isDeployer
          ? hashMapper("unmask", node, namespace)(conditions.ifMatch)
          : conditions.ifMatch;
        const { alias } = spec;
        const written = await api.put({ ...spec, byEditor: true }, { ...conditions, ifMatch });
        if (!written.ok || alias === undefined || alias === current?.alias) return written;
        // An operator may have taken the name meanwhile (recheck.ts).
        const problem = documentChangeProblem(await deployments.list(spec.namespace), spec, undefined, alias);
        if (problem === undefined) return written;
        const undo = { requestId: Bun.randomUUIDv7() };
        valueOf(await (current ? api.put(current, undo) : api.delete(spec, undo)));
        return refused(problem);
      }),
    delete: (key, options) => checked(key, undefined, () => api.delete(key, options)),
    saved: operatorsOnly(caller),
    ofVersions: (key, options) => api.ofVersions(key, options),
  };
}
