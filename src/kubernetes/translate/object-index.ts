/** The objects of a namespace, indexed so that a lookup does not scan all workloads. */
import { order } from "../../manifest/canonical.ts";
import { grantsOf, rbacKinds, type Account, type Grant } from "../pod-api/rbac.ts";
import { caOf } from "../pod-api/tokens.ts";
import { rootCaName, withToken } from "./pod/token-volume.ts";
import { memoized } from "../memoized.ts";
import { idOf, keyOf, type Diagnostic, type KubernetesObject } from "../object.ts";
import { isWorkload } from "../resources.ts";
import { withDefaults } from "../schema/defaults.ts";
import { Field } from "./field.ts";
import { matches, type Selector } from "./selectors.ts";
import { referencesOf, workloadOf, type Workload, serviceAccountOf } from "./workload.ts";
import type { Compatibility, PodApi } from "./translation.ts";
import type { ServiceAccount } from "kubernetes-types/core/v1";

export class MultiMap<Key, Value> {
  private readonly lists = new Map<Key, Value[]>();

  add(key: Key, value: Value): void {
    const list = this.lists.get(key) ?? [];
    list.push(value);
    this.lists.set(key, list);
  }

  get(key: Key): readonly Value[] {
    return this.lists.get(key) ?? [];
  }
}

/** The API server indexes the same objects again for each write. */
const defaultedFormOf = memoized(withDefaults);

function rootOf(object: KubernetesObject, diagnostics: Diagnostic[]): Field {
  // An object without a spec has no defaults that matter here, and may be large.
  return new Field("spec" in object ? defaultedFormOf(object) : object, keyOf(object), diagnostics);
}

export class ObjectIndex {
  /** Sorted by kind and name, so that the order of the input has no effect. */
  readonly roots: readonly Field[];
  readonly workloads: readonly Workload[];
  readonly podApi: PodApi;
  readonly running: NonNullable<Compatibility["running"]>;
  readonly finished: ReadonlySet<string>;
  readonly failed: ReadonlySet<string>;
  /** The number of keys that workloads have imported from whole ConfigMaps and Secrets so far. */
  importedKeys = 0;
  private readonly rbacObjects: readonly KubernetesObject[];
  private readonly grants = new Map<string, readonly Grant[]>();
  private readonly byName = new Map<string, Field>();
  private readonly workloadsByName = new MultiMap<string, Workload>();
  /** Has the keys `KEY` and `KEY=VALUE`. */
  private readonly byLabel = new MultiMap<string, Workload>();
  private readonly byReference = new MultiMap<string, Workload>();
  private readonly selections = new Map<string, readonly Workload[]>();

  constructor(
    objects: readonly KubernetesObject[],
    diagnostics: Diagnostic[],
    compatibility?: Compatibility,
  ) {
    this.finished = compatibility?.finished ?? new Set();
    this.failed = compatibility?.failed ?? new Set();
    this.running = compatibility?.running ?? new Map();
    this.roots = objects
      .map((object) => rootOf(object, diagnostics))
      .sort((a, b) => order(idOf(a.object), idOf(b.object)));
    for (const root of this.roots) this.byName.set(`${root.object.kind}/${root.object.name}`, root);
    this.podApi = compatibility?.podApi ?? { running: new Map() };
    this.rbacObjects = objects.filter(({ kind }) => rbacKinds.includes(kind));
    if (this.podApi.credentials !== undefined) {
      const data = { "ca.crt": caOf(this.podApi.credentials) };
      this.byName.set(
        `ConfigMap/${rootCaName}`,
        new Field({ data }, { kind: "ConfigMap", name: rootCaName }, []),
      );
    }
    this.workloads = this.roots
      .filter(({ object }) => isWorkload(object))
      .map((root) => withToken(workloadOf(root, compatibility), this));
    for (const workload of this.workloads) {
      this.workloadsByName.add(workload.name, workload);
      for (const [kind, name] of referencesOf(workload)) this.byReference.add(`${kind}/${name}`, workload);
      this.byReference.add(`ServiceAccount/${serviceAccountOf(workload).value}`, workload);
      for (const { value } of this.pullSecretsOf(workload)) this.byReference.add(`Secret/${value}`, workload);
      for (const [key, value] of workload.labels) {
        this.byLabel.add(key, workload);
        this.byLabel.add(`${key}=${value}`, workload);
      }
    }
  }

  get<T>(kind: string, name = ""): Field<T> | undefined {
    return this.byName.get(`${kind}/${name}`)?.as<T>();
  }

  ofKind<T>(kind: string): Field<T>[] {
    return this.roots.filter(({ object }) => object.kind === kind).map((root) => root.as<T>());
  }

  workloadsNamed(name = ""): readonly Workload[] {
    return this.workloadsByName.get(name);
  }

  /** Returns the grants of an account, which are computed once for all of its workloads. */
  grantsOf(account: Account): readonly Grant[] {
    const id = `${account.namespace}/${account.name}`;
    const grants = this.grants.get(id) ?? grantsOf(account, this.rbacObjects);
    this.grants.set(id, grants);
    return grants;
  }

  /** Returns the names of a pod's pull secrets. Only a pod without any gets those of its ServiceAccount. */
  pullSecretsOf(workload: Workload): readonly Field<string>[] {
    const own = workload.pod.get("imagePullSecrets").items();
    const account = this.get<ServiceAccount>("ServiceAccount", serviceAccountOf(workload).value);
    const items = own.length > 0 ? own : (account?.get("imagePullSecrets").items() ?? []);
    return items.map((item) => item.get("name")).filter(({ isSet }) => isSet);
  }

  /** Returns the workloads that refer to a ConfigMap, Secret or claim. */
  usersOf(kind: string, name: string): readonly Workload[] {
    return this.byReference.get(`${kind}/${name}`);
  }

  /** Returns the workloads whose pods match. Tests only those that meet the most selective requirement. */
  select(selector: Selector): readonly Workload[] {
    const id = JSON.stringify(selector);
    const known = this.selections.get(id);
    if (known !== undefined) return known;
    const size = (lists: readonly (readonly Workload[])[]): number =>
      lists.reduce((sum, { length }) => sum + length, 0);
    const candidates = selector
      .filter(({ isNegated }) => !isNegated)
      .map(({ key, values }) =>
        (values?.map((value) => `${key}=${value}`) ?? [key]).map((label) => this.byLabel.get(label)),
      )
      .reduce((best, lists) => (size(lists) < size(best) ? lists : best), [this.workloads]);
    const selected = [...new Set(candidates.flat())]
      .filter(({ labels }) => matches(selector, labels))
      .sort((a, b) => order(a.name, b.name));
    this.selections.set(id, selected);
    return selected;
  }
}
