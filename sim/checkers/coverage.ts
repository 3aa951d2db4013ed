/**
 * Checks that a set of storms, taken together, has exercised every profile, request and fault that
 * `sim/README.md` lists.
 */

/** For each kind of event, the trace line that shows it. A line is matched without its timestamp. */
const patterns: Readonly<Record<string, RegExp>> = {
  "profile everything": /^profile everything$/,
  "profile no partitions": /^profile no partitions$/,
  "profile users": /^profile users$/,
  "profile pauses": /^profile pauses$/,
  "profile growing": /^profile growing$/,
  "profile full": /^profile full$/,
  "profile wide": /^profile wide$/,
  "profile answers": /^profile answers$/,
  "profile parted": /^profile parted$/,
  "long round trips": /^with long round trips$/,
  "frequent snapshots": /^with frequent snapshots$/,
  "an exclusive deployment": /^with an exclusive deployment$/,
  declare: /^request .* declare /,
  scale: /^request .* scale [1-9]/,
  "scale to 0": /^request .* scale 0$/,
  restart: /^request .* restart$/,
  delete: /^request .* delete$/,
  "a failing version": /^failing version /,
  "a change of labels and taints": /^labels and taints /,
  "power loss": /^power-off /,
  "a machine behind NAT": / is now outbound-only /,
  "a relay that loses power": / was a relay$/,
  "a killed agent": /^kill-agent /,
  "a kill at an acknowledgement": /^kill at acknowledgement /,
  "a stopped process": /^stop /,
  "a node that joins": /^join$/,
  "a node that leaves": /^gone /,
  "a destroyed node": /^destroy /,
  "a drained node": / is to be draining$/,
  "quorum loss": /^quorum loss /,
  "recovery after quorum loss": / info recovered after quorum loss /,
  "an old disk": / will come back with an old disk$/,
  "a full disk": /^disk of \S+ full /,
  "a slow disk": /^disk of \S+ takes 20 /,
  "a one-way cut": /^cut one way /,
  "a two-way cut": /^cut both ways /,
  "an isolated node": /^cut isolate /,
  "a partition into halves": /^cut halves /,
  "repeated partitions": /^part /,
  "packet loss, duplication and reordering": /^weather bad$/,
  "clock skew": /^clock of /,
  "a sleeping replica": /"sleep":"asleep"/,
  "a container crash": /^crash /,
  "a failed runtime operation": /^runtime failure /,
  "a moved image tag": /^build \d+ of /,
  "an image prune": /^prune images$/,
  "an image pull": /^pull /,
};

export class Coverage {
  readonly #missing = new Map<string, RegExp>(Object.entries(patterns));

  /** Processes one line of a storm's trace. */
  readonly trace = (stamped: string): void => {
    if (this.#missing.size === 0) return;
    const line = stamped.slice(stamped.indexOf(" ") + 1);
    for (const [kind, pattern] of this.#missing) if (pattern.test(line)) this.#missing.delete(kind);
  };

  /** The kinds of event that no trace has shown. */
  get missing(): readonly string[] {
    return [...this.#missing.keys()];
  }
}
