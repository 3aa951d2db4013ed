/**
 * Wraps the node API with one caller's permissions. An endpoint's `needs` checks the caller's role and the
 * namespace in the URL path, and this folder makes all other authorization decisions. Every method is listed
 * explicitly, so that a new API method causes a compile error until it gets an access rule here.
 * Afterwards, `redact.ts` removes passwords and the names of other namespaces from all responses.
 */
import { usageIn } from "../../model/usage/usage.ts";
import type { ContainersApi } from "../../api/containers.ts";
import type { DeploymentKey, DeploymentsApi } from "../../api/deployments.ts";
import type { FleetApi } from "../../api/fleet.ts";
import type { WatchApi } from "../../api/watch.ts";
import { advise } from "../../model/problems/advice-text.ts";
import {
  hasNamespace,
  hasRole,
  isAllowed,
  systemNamespace,
  type Caller,
} from "../../model/permissions/caller.ts";
import {
  mayPrintInvites,
  unknownReachProblem,
  viewProblem,
  confined,
} from "../../model/permissions/confinement.ts";
import { intersectSelectors } from "../../model/permissions/namespace-pattern.ts";
import { isOwn, isSelfOnly } from "../../model/permissions/program.ts";
import { ok, refused, type Outcome } from "../../model/outcome.ts";
import { ProblemError, type Problem } from "../../model/problems/problem.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { WatchLine } from "../../model/watch/stream.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { namespacesOfTrace } from "../../node/network/trace/traces.ts";
import type { NodeApi } from "../../node/node-api.ts";
import { ownLines } from "./programs.ts";
import { refusalFor, requirePermission } from "./forbidden-errors.ts";
import {
  isImageOf,
  inCallerNamespaces,
  filterMetrics,
  filterNamespaces,
  filterNetwork,
  filterPlacement,
} from "./namespace-filters.ts";
import { operatorsOnly, withCallerErrors } from "./caller-errors.ts";
import { deploymentsFor } from "./deployments.ts";
import { documentsFor } from "./documents.ts";
import { namespaceOf } from "../../model/ingress/owners.ts";
import { SpecCheck } from "./spec-check.ts";
import { snapshotsFor } from "./snapshots.ts";
import { storesFor, isConfigValue } from "./stores.ts";
import type { Image } from "../../model/images/image.ts";
import { refuseOperatorHolder, refuseOperatorVolumes } from "./operator-volumes.ts";

export function apiFor(api: NodeApi, caller: Caller): NodeApi {
  if (hasRole(caller, "operator")) return api;
  const deployments = deploymentsFor(api, caller);
  const refuse = operatorsOnly(caller);
  return {
    access: {
      list: refuse,
      revokedNames: refuse,
      add: refuse,
      remove: refuse,
      current: refuse,
      hasCaughtUp: refuse,
      listen: refuse,
    },
    audit: {
      record: refuse,
      async list(query) {
        requirePermission(caller, "look", query.namespace);
        return api.audit.list(query, caller.namespaces ? { namespaces: caller.namespaces } : {});
      },
    },
    programs: { serveWith: refuse },
    problems: {
      report: (replica, report) =>
        replica === caller.program ? api.problems.report(replica, report) : refuse(),
    },
    gauges: {
      report: (replica, gauges) =>
        replica === caller.program ? api.gauges.report(replica, gauges) : refuse(),
    },
    keyedHash: refuse,
    seal: { seal: refuse, open: refuse, isSealedFor: refuse },
    deployments,
    containers: containersFor(api, caller),
    fleet: fleetFor(api.fleet, caller),
    network: networkFor(api.network, caller),
    namespaces: {
      list: async () => (await api.namespaces.list()).filter(({ name }) => hasNamespace(caller, name)),
      set: refuse,
    },
    quotas: {
      namespaces: async () => filterNamespaces(caller, await api.quotas.namespaces()),
      of: refuse,
      covering: refuse,
      plan(namespace, intent) {
        for (const name of [...intent.declared.map((one) => one.name), ...intent.deleted])
          if (name.includes("/")) requirePermission(caller, "look", namespaceOf(name));
        return withCallerErrors(caller, api.quotas.plan(namespace, intent));
      },
      set: refuse,
    },
    configs: configsFor(api, caller),
    images: imagesFor(api.images, deployments, caller),
    volumes: volumesFor(api.volumes, deployments, caller),
    moves: movesFor(api.moves, deployments, caller),
    snapshots: snapshotsFor(api.snapshots, caller, refuse),
    stores: storesFor(api, caller),
    documents: documentsFor(api, caller),
    watch: watchFor(api.watch, caller),
  };
}

function watchFor(api: WatchApi, caller: Caller): WatchApi {
  async function* filtered(
    batches: AsyncIterable<readonly WatchLine[]>,
  ): AsyncGenerator<readonly WatchLine[]> {
    for await (const lines of batches)
      yield isSelfOnly(caller) ? ownLines(caller, lines) : lines.filter((line) => !isConfigValue(line));
  }
  return {
    open(query) {
      requirePermission(caller, "look", query.namespace);
      const { namespaces: within } = caller;
      const opened = api.open(within === undefined ? query : { ...query, within });
      return opened.ok ? ok(filtered(opened.value)) : opened;
    },
    // No filter is needed. The endpoint already limits a caller to the routes of its own program. A
    // deployment that lists a program in `programs` agrees to share its route with that program, even across
    // namespaces.
    routes: (query) => api.routes(query),
    ack: (n, program) => api.ack(n, program),
    reportTraffic: (report) => api.reportTraffic(report),
    isCertificate: operatorsOnly(caller),
    operatorRoutes: operatorsOnly(caller),
  };
}

function containersFor(node: NodeApi, caller: Caller): ContainersApi {
  const { containers: api, deployments } = node;
  const check = new SpecCheck(node, caller);
  const entered = async <T>(key: DeploymentKey, enter: () => Promise<Outcome<T, Problem>>) => {
    const problem = check.verifierProblem(key);
    return withCallerErrors(caller, problem === undefined ? enter() : Promise.resolve(refused(problem)));
  };
  return {
    async logs(key, query) {
      if (key.namespace === systemNamespace && !isOwn(caller, key)) {
        const view = await withCallerErrors(caller, deployments.inspect(key));
        if (!view.ok) return view;
        if (mayPrintInvites(view.value.spec)) operatorsOnly(caller)();
      }
      return withCallerErrors(caller, api.logs(key, query));
    },
    namespaceLogs: isSelfOnly(caller)
      ? operatorsOnly(caller)
      : (namespace, query) => api.namespaceLogs(namespace, query),
    exec: (key, choice, request) => entered(key, () => api.exec(key, choice, request, confined)),
    attach: (key, choice, terminal) => entered(key, () => api.attach(key, choice, terminal, confined)),
    forward: (key, choice, port) => entered(key, () => api.forward(key, choice, port, confined)),
    copyOut: (key, choice, path) => entered(key, () => api.copyOut(key, choice, path, confined)),
    copyIn: (key, choice, copy) => entered(key, () => api.copyIn(key, choice, copy, confined)),
    restart: (key, replica, container, client) =>
      withCallerErrors(
        caller,
        api.restart(key, replica, container, { ...client, ...(!isOwn(caller, key) && confined) }),
      ),
    async usage(scope, selection) {
      // `muster stats` shows another team's namespace as empty, and exits with 0.
      if (!isAllowed(caller, "look", selection?.namespace)) return { nodes: [], unreachable: [] };
      return usageIn(await api.usage(scope, selection), (namespace) => isAllowed(caller, "look", namespace));
    },
    async pastUsage(query) {
      requirePermission(caller, "look", query.namespace);
      return api.pastUsage(query, caller.namespaces);
    },
  };
}

/**
 * Restricts the fleet API. Every caller may see the machines and their resource totals, which explain why a
 * replica cannot be scheduled.
 */
function fleetFor(api: FleetApi, caller: Caller): FleetApi {
  const refuse = operatorsOnly(caller);
  return {
    status: () => api.status(),
    isInMinority: () => api.isInMinority(),
    reach: () => api.reach(),
    nodes: () => api.nodes(),
    async listNodes(query) {
      requirePermission(caller, "look", query.namespace);
      return api.listNodes(query);
    },
    metrics: async () => (await api.metrics()).map((family) => filterMetrics(caller, family)),
    async targets(query) {
      requirePermission(caller, "look", query?.namespace);
      return (await api.targets(query)).filter(
        ({ labels: { __meta_muster_namespace: namespace } }) =>
          namespace === undefined || hasNamespace(caller, namespace),
      );
    },
    async promises(scope, selection) {
      requirePermission(caller, "look", selection?.namespace);
      const { promises, ...rest } = await api.promises(scope, selection);
      return { ...rest, promises: inCallerNamespaces(caller, promises) };
    },
    placement: async () => filterPlacement(caller, await api.placement()),
    invite: refuse,
    invites: { list: refuse, revoke: refuse },
    availabilities: { set: refuse },
    labelsAndTaints: { change: refuse },
    confirmOff: refuse,
    dismissConflict: refuse,
    forget: refuse,
    down: refuse,
    leave: refuse,
  };
}

function networkFor(api: NodeApi["network"], caller: Caller): NodeApi["network"] {
  return {
    view: async (scope) => filterNetwork(caller, await api.view(scope)),
    copyLinks: () => api.copyLinks(),
    async resolve(query, from) {
      requirePermission(caller, "look", from);
      const found = await api.resolve(query, from);
      const isShown = found.ok
        ? hasNamespace(caller, found.value.namespace)
        : found.error.code !== "not-found";
      if (isShown || caller.namespaces === undefined) return found;
      // A name in a namespace that the caller may not see gets the same response as a name that does not
      // exist.
      return refused({
        code: "not-found",
        message: `${query}, resolved from the namespace ${from}, is not the name of a deployment in your namespaces (${caller.namespaces.join(", ")})`,
        ...advise`${{ kind: "list-deployments" }} lists the deployments`,
      });
    },
    trace(request) {
      for (const namespace of namespacesOfTrace(request)) requirePermission(caller, "look", namespace);
      return withCallerErrors(caller, api.trace(request));
    },
  };
}

function configsFor(node: NodeApi, caller: Caller): NodeApi["configs"] {
  const { configs: api } = node;
  const check = new SpecCheck(node, caller);
  const changed = <T>(key: DeploymentKey, write: () => Promise<Outcome<T, Problem>>) =>
    withCallerErrors(caller, check.configChange(key).then(write));
  return {
    list: (...args) => withCallerErrors(caller, api.list(...args)),
    history: (...args) => withCallerErrors(caller, api.history(...args)),
    content: (...args) => withCallerErrors(caller, api.content(...args)),
    set: (key, given, options) => changed(key, () => api.set(key, given, { ...options, ...confined })),
    undo: (key, to, options) => changed(key, () => api.undo(key, to, { ...options, ...confined })),
    remove: (key, options) => withCallerErrors(caller, api.remove(key, { ...options, ...confined })),
  };
}

function imagesFor(api: NodeApi["images"], deployments: DeploymentsApi, caller: Caller): NodeApi["images"] {
  const refuse = operatorsOnly(caller);
  const ownImages = async (): Promise<(reference: string) => boolean> => {
    if (caller.namespaces === undefined) return () => true;
    const own = (await deployments.list(undefined)).filter(isKnown);
    return (reference) => isImageOf(own, reference);
  };
  /** Hides an image that only other namespaces may use, and the names of those namespaces. */
  const visible = <One extends Image>(image: One): readonly One[] => {
    const namespaces = image.namespaces?.filter((one) => hasNamespace(caller, one));
    return namespaces?.length === 0 ? [] : [{ ...image, ...(namespaces && { namespaces }) }];
  };
  return {
    async list() {
      const [images, isNamed] = await Promise.all([api.list(), ownImages()]);
      return images.filter(({ reference }) => isNamed(reference)).flatMap(visible);
    },
    async loaded() {
      const images = await api.loaded(caller.namespaces);
      if (images.length === 0) return images;
      const isNamed = await ownImages();
      return images.filter(({ reference }) => isNamed(reference));
    },
    async inspect(reference) {
      const [image] = (await ownImages())(reference) ? visible(await api.inspect(reference)) : [];
      if (image !== undefined) return image;
      throw new ProblemError({
        code: "not-found",
        message: `no deployment in your namespaces (${caller.namespaces?.join(", ")}) uses the image ${reference}`,
        ...advise`${{ kind: "list-images" }} lists the images that you may see`,
      });
    },
    summary: (reference, namespaces) =>
      api.summary(reference, intersectSelectors(namespaces, caller.namespaces)),
    pull: refuse,
    remove: refuse,
    prune: refuse,
    missingBlobs: refuse,
    load: refuse,
    save: refuse,
    push: refuse,
  };
}

function volumesFor(
  api: NodeApi["volumes"],
  deployments: DeploymentsApi,
  caller: Caller,
): NodeApi["volumes"] {
  const removal =
    (method: "remove" | "removeOld"): NodeApi["volumes"]["remove"] =>
    async (key, volume, node, force) => {
      const { namespace, name } = key;
      requirePermission(caller, "change", namespace);
      const problem = name === undefined ? undefined : await ownerProblem(deployments, { namespace, name });
      if (problem !== undefined) throw new ProblemError(refusalFor(caller, problem));
      await (name === undefined
        ? refuseOperatorVolumes(deployments, namespace, volume.split(","))
        : refuseOperatorHolder(deployments, { namespace, name }));
      return api[method](key, volume, node, force);
    };
  return {
    list: async () => inCallerNamespaces(caller, await api.list()),
    async listAll(selection) {
      requirePermission(caller, "look", selection?.namespace);
      const { nodes, csi: allCsi = [], ...rest } = await api.listAll(selection);
      const csi = inCallerNamespaces(caller, allCsi);
      const filtered = nodes.map(({ volumes, oldCopies: all = [], ...node }) => {
        const oldCopies = inCallerNamespaces(caller, all);
        return {
          ...node,
          volumes: inCallerNamespaces(caller, volumes),
          ...(oldCopies.length === 0 ? {} : { oldCopies }),
        };
      });
      return { ...rest, nodes: filtered, ...(csi.length === 0 ? {} : { csi }) };
    },
    async locate(data) {
      requirePermission(caller, "look", data.namespace);
      return api.locate(data);
    },
    remove: removal("remove"),
    removeOld: removal("removeOld"),
    async removeReplicated(namespace, volume, options) {
      requirePermission(caller, "change", namespace);
      return api.removeReplicated(namespace, volume, { ...options, ...confined });
    },
  };
}

function movesFor(api: NodeApi["moves"], deployments: DeploymentsApi, caller: Caller): NodeApi["moves"] {
  const list: NodeApi["moves"]["list"] = async (from) => {
    const { moves, ...rest } = await api.list(from);
    return { ...rest, moves: inCallerNamespaces(caller, moves) };
  };
  return {
    list,
    begin(request, requester) {
      requirePermission(caller, "change", request.namespace);
      return withCallerErrors(caller, api.begin(request, { ...requester, ...confined }));
    },
    async cancel(move, requester) {
      const own = (await list(move.from)).moves.find(({ id }) => id === move.id);
      if (own === undefined) return refused({ code: "not-found", message: `there is no move ${move.id}` });
      requirePermission(caller, "change", own.namespace);
      for (const { name } of own.deployments) {
        const problem = await ownerProblem(deployments, { namespace: own.namespace, name });
        if (problem !== undefined) return refused(refusalFor(caller, problem));
      }
      return withCallerErrors(caller, api.cancel(move, { ...requester, ...confined }));
    },
  };
}

/**
 * Returns the reason why only an operator may change this deployment's volumes, or undefined if an editor may
 * change them too.
 */
async function ownerProblem(deployments: DeploymentsApi, key: DeploymentKey): Promise<Problem | undefined> {
  const owner = await deployments.inspect(key);
  if (!owner.ok && owner.error.code === "not-found") return undefined;
  return owner.ok ? viewProblem(owner.value) : unknownReachProblem(deploymentName(key));
}
