/** Finds the account and the grants of a pod's token, from a recent read of the namespace. */
import type { MusterClient } from "../../../client/muster-client.ts";
import { keyOf, type KubernetesObject } from "../../../kubernetes/object.ts";
import { documentKeyOf } from "../../../kubernetes/objects/records.ts";
import { hasPodApi, readNamespace, type NamespaceSnapshot } from "../../../kubernetes/objects/snapshot.ts";
import type { ServerCredentials } from "../../../kubernetes/pod-api/credentials.ts";
import { grantsOf, rbacKinds, type Account, type Grant } from "../../../kubernetes/pod-api/rbac.ts";
import { verifyToken } from "../../../kubernetes/pod-api/tokens.ts";
import { isWorkload } from "../../../kubernetes/resources.ts";
import { systemNamespace } from "../../../model/permissions/caller.ts";
import { specProblem } from "../../../model/permissions/confinement.ts";
import { StatusError } from "../status-error.ts";

/** A read is used for `freshMs`. While newer reads are slow or fail, as in a failover, it is used for `staleMs`. */
const permissionLimits = { freshMs: 1_000, waitMs: 500, staleMs: 60_000 };

export interface Identity {
  readonly account: Account;
  readonly workload: string;
  readonly isOperatorOnly: boolean;
  readonly grants: readonly Grant[];
}

interface State {
  readonly own: NamespaceSnapshot;
  readonly cluster: NamespaceSnapshot;
  readonly clusterObjects: readonly KubernetesObject[];
  readonly readMs: number;
}

export class Permissions {
  readonly #client: MusterClient;
  readonly #namespace: string;
  readonly #credentials: ServerCredentials;
  #state: State | undefined;
  #reading: Promise<State> | undefined;

  constructor(client: MusterClient, namespace: string, credentials: ServerCredentials) {
    this.#client = client;
    this.#namespace = namespace;
    this.#credentials = credentials;
  }

  /** Returns the token's identity, unless `check` throws for it. */
  async identify(token: string, check: (identity: Identity) => void): Promise<Identity> {
    const byOperator = verifyToken(token, this.#credentials.operatorKey);
    const claims = byOperator ?? verifyToken(token, this.#credentials.editorKey);
    if (claims === undefined)
      throw new StatusError("Unauthorized", "send the token of a pod of this namespace");
    const { account: name, workload, uid } = claims;
    const account = { namespace: this.#namespace, name };
    const identityIn = ({ own, clusterObjects }: State): Identity => {
      if (own.unknown.has(workload))
        throw new StatusError("ServiceUnavailable", `no node that stores ${workload} responds; try again`);
      const spec = own.deployments.get(workload)?.spec;
      const isOperatorOnly =
        byOperator !== undefined && spec !== undefined && specProblem(spec) !== undefined;
      const objects = own.objects
        .map(({ object }) => object)
        .filter(
          (object) =>
            !isOperatorOnly || own.documents.get(documentKeyOf(keyOf(object)).name)?.byEditor !== true,
        );
      if (
        !hasPodApi(own) ||
        !objects.some((one) => isWorkload(one) && one.metadata.name === workload && one.metadata.uid === uid)
      )
        throw new StatusError(
          "Unauthorized",
          `the token's workload ${workload} or the add-on has been deleted`,
        );
      if (
        name !== "default" &&
        !objects.some(({ kind, metadata }) => kind === "ServiceAccount" && metadata.name === name)
      )
        throw new StatusError(
          "Unauthorized",
          `the ServiceAccount ${name} does not exist; create it${isOperatorOnly ? " as an operator" : ""}`,
        );
      const identity = {
        account,
        workload,
        isOperatorOnly,
        grants: grantsOf(account, [...objects, ...clusterObjects]),
      };
      check(identity);
      return identity;
    };
    const beganMs = performance.now();
    let state = await this.#recent();
    // A refusal needs a read from after the request, because a new pod may be faster than the cache.
    for (; ; state = await this.read()) {
      try {
        return identityIn(state);
      } catch (error) {
        if (state.readMs >= beganMs) throw error;
      }
    }
  }

  /** Reads the objects, or joins the read in progress. */
  read(): Promise<State> {
    const readMs = performance.now();
    const read = (namespace: string, previous: NamespaceSnapshot | undefined) =>
      readNamespace(this.#client, namespace, { kinds: rbacKinds, previous });
    return (this.#reading ??= Promise.all([
      read(this.#namespace, this.#state?.own),
      read(systemNamespace, this.#state?.cluster),
    ])
      .then(([own, cluster]) => {
        const clusterObjects = cluster.objects
          .map(({ object }) => object)
          .filter(({ kind }) => kind.startsWith("ClusterRole"));
        return (this.#state = { own, cluster, clusterObjects, readMs });
      })
      .finally(() => (this.#reading = undefined)));
  }

  async #recent(): Promise<State> {
    const state = this.#state;
    const ageMs = performance.now() - (state?.readMs ?? 0);
    if (state === undefined || ageMs > permissionLimits.staleMs) return this.read();
    if (ageMs < permissionLimits.freshMs) return state;
    return Promise.any([this.read(), Bun.sleep(permissionLimits.waitMs).then(() => state)]);
  }
}
