/** Wraps the API for deployments for a caller who is not an operator. */
import type { DeploymentKey, DeploymentsApi, VersionOptions } from "../../api/deployments.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import type { Caller } from "../../model/permissions/caller.ts";
import { confined } from "../../model/permissions/confinement.ts";
import { isOwn, isSelfOnly } from "../../model/permissions/program.ts";
import type { Problem } from "../../model/problems/problem.ts";
import { isBounding } from "../../model/quota/quota.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { withCallerErrors } from "./caller-errors.ts";
import { refuseBeyondDeploying, withPlainHashes } from "./deployer.ts";
import { requirePermission } from "./forbidden-errors.ts";
import { listForCaller } from "./namespace-filters.ts";
import { refuseOperatorHolder } from "./operator-volumes.ts";
import { refuseScaleWithoutQuota } from "./programs.ts";
import { SpecCheck } from "./spec-check.ts";
import { withVerifierProblems } from "./verifier-problems.ts";

export function deploymentsFor(node: NodeApi, caller: Caller): DeploymentsApi {
  const { deployments: api, quotas } = node;
  const check = new SpecCheck(node, caller);
  const written = <T extends object>(pending: Promise<Outcome<T, Problem>>) =>
    withCallerErrors(caller, pending);
  /** Runs a request unless it concerns the replicated volume of an operator-only deployment. */
  const guarded = async <T extends object>(
    key: DeploymentKey,
    request: () => Promise<Outcome<T, Problem>>,
  ) => {
    if (caller.role === "deployer") refuseBeyondDeploying(caller, await api.inspect(key));
    return written(refuseOperatorHolder(api, key).then(request));
  };
  /** Image digests could choose other code for a verifier whose spec stays the same. */
  const confinedFor = <T extends VersionOptions>(key: DeploymentKey, options: T): T => ({
    ...options,
    ...confined,
    ...(check.verifierProblem(key) && { pins: [] }),
  });
  return {
    async declare(spec, given) {
      const recheck = await check.declaration(spec);
      const options = caller.role === "deployer" ? await withPlainHashes(node, caller, spec, given) : given;
      return recheck(await written(api.declare(spec, confinedFor(spec, options))), options);
    },
    async dryRun(spec) {
      await check.declaration(spec);
      return withCallerErrors(caller, api.dryRun(spec, confined));
    },
    dryRunRollback: (key, to) =>
      guarded(key, () => check.rollback(key, to).then(() => api.dryRunRollback(key, to, confined))),
    async sealed(spec) {
      await check.declaration(spec);
      return withCallerErrors(caller, api.sealed(spec, confined));
    },
    // Only operators may change a program's deployment. A program may still scale and restart itself, because
    // neither action changes the code that it runs.
    async scale(key, replicas, options) {
      if (!isOwn(caller, key))
        return guarded(key, () => api.scale(key, replicas, { ...options, ...confined }));
      if (!isBounding((await quotas.of(key.namespace)) ?? {})) refuseScaleWithoutQuota(caller, key.namespace);
      return written(api.scale(key, replicas, options));
    },
    restart(key, options) {
      // Ignore pins (image digests) when a program restarts itself, because the program could use them to
      // choose another image.
      const { pins: _pins, ...unpinned } = options;
      return guarded(key, () => api.restart(key, isOwn(caller, key) ? unpinned : confinedFor(key, options)));
    },
    steer: (key, change, options) =>
      guarded(key, async () => {
        if (change.kind !== "undo") return api.steer(key, change, { ...options, ...confined });
        const { to, recheck } = await check.rollback(key, change.to);
        const undo = to === undefined ? change : { ...change, to };
        return recheck(await api.steer(key, undo, { ...options, ...confined }), options);
      }),
    runs: (key, options) => withCallerErrors(caller, api.runs(key, options)),
    steerRun: (key, change, options) => written(api.steerRun(key, change, { ...options, ...confined })),
    recover: (key, mayRunTwice, client) =>
      guarded(key, () => api.recover(key, mayRunTwice, { ...client, ...confined })),
    delete(key, options) {
      const problem = check.verifierProblem(key);
      return written(
        problem ? Promise.resolve(refused(problem)) : api.delete(key, { ...options, ...confined }),
      );
    },
    forgetData: (key, node, options) =>
      guarded(key, () => api.forgetData(key, node, { ...options, ...confined })),
    verifyCopies: (key, replica, options) =>
      withCallerErrors(caller, api.verifyCopies(key, replica, { ...options, ...confined })),
    keepCopy: (key, request, options) =>
      guarded(key, () => api.keepCopy(key, request, { ...options, ...confined })),
    async tags(references, loginsOf) {
      if (loginsOf !== undefined) requirePermission(caller, "deploy", loginsOf.namespace);
      return api.tags(references, loginsOf);
    },
    async list(namespace, options) {
      requirePermission(caller, "look", namespace);
      const views = await listForCaller(caller, namespace, (one) => api.list(one, options));
      const shown = views.filter((view) => !isSelfOnly(caller) || isOwn(caller, view));
      return withVerifierProblems(api, shown);
    },
    async find(key) {
      const found = await withCallerErrors(caller, api.find(key));
      return found.ok ? ok((await withVerifierProblems(api, [found.value]))[0] ?? found.value) : found;
    },
    inspect: (key) => withCallerErrors(caller, api.inspect(key)),
    cohort: (key) => api.cohort(key),
    events: (key, query) => withCallerErrors(caller, api.events(key, query)),
    async verifyEvents(key, against) {
      // The verdict would confirm a hash that was computed from a guess at a redacted cause.
      if (against !== undefined) requirePermission(caller, "reveal", key.namespace);
      return withCallerErrors(caller, api.verifyEvents(key, against));
    },
  };
}
