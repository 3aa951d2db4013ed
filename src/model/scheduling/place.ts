/** The `place` field of a spec. `constraints.ts` evaluates it. */

/**
 * A condition on a node's labels: `disk=ssd`, `disk!=hdd`, `gpu`, `!gpu`. The built-in labels are `node`,
 * `zone`, `arch` and `runs`. `runs=shop/db` holds if a replica of that deployment is on the node.
 * For VMs, `kvm` is built in too. For other runtimes it is an ordinary label, which users may have set.
 */
export type Constraint = string;

/** Sorted from lowest to highest. */
export const priorities = ["low", "normal", "high", "critical"] as const;

export type Priority = (typeof priorities)[number];

/** In `tolerate`, stands for every taint but `no-overlay`. */
export const anyTaint = "*";

/** In `tolerate`, lets an `everywhere` deployment run on cordoned and drained nodes. No real taint has this name. */
export const cordonTaint = "node:cordoned";

export interface Place {
  /** Sorted constraints that must all hold. If undefined, any node qualifies. */
  readonly on?: readonly Constraint[];
  /** Preferences in descending order of importance. Later ones only break ties. */
  readonly prefer?: readonly Constraint[];
  /** Sorted list of tolerated taints. */
  readonly tolerate?: readonly string[];
  /** Maximum replicas per node. If undefined, only the node's capacity limits the count. */
  readonly perNode?: number;
  /**
   * Runs one replica on every matching node, including nodes that join later. The replica count then follows
   * the number of nodes.
   */
  readonly everywhere?: true;
  /** If capacity is short, replicas with a lower priority are evicted. Defaults to `normal`. */
  readonly priority?: Priority;
  /** Prefers the fullest node that fits. If undefined, replicas are spread. */
  readonly strategy?: "pack";
}
