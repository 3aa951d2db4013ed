/** The API for the audit log, which records the changes and container accesses of all callers. */

/** A request that a caller has made. The texts have only names and numbers from the request. */
export interface AuditEntry {
  /** Equal for the retries of a request, and for repeats that are not worth a record of their own. */
  readonly id: string;
  readonly user: string;
  /** The user behind `sudo`, as root's client has reported it. */
  readonly sudoUser?: string;
  readonly action: string;
  /** Absent if the request concerns the whole fleet. */
  readonly namespace?: string;
  readonly target: string;
  readonly details: string;
  /** `ok`, `unknown` if the change may have been applied, or the code of the problem. */
  readonly outcome: string;
}

/** An entry with the node that received the request, and the time on that node's clock. */
export interface AuditRecord extends AuditEntry {
  readonly atMs: number;
  readonly node: string;
  readonly nodeName: string;
}

export interface AuditQuery {
  readonly since?: number;
  /** Exclusive. */
  readonly until?: number;
  readonly user?: string;
  readonly namespace?: string;
}

export interface AuditView {
  /** Oldest first. */
  readonly records: readonly AuditRecord[];
  /** True if older records match too. */
  readonly isTruncated: boolean;
  readonly unreachable: readonly string[];
}

export interface AuditApi {
  /** Never fails, and does not wait for the disk or for other nodes. */
  record(entry: AuditEntry): void;
  /** With `within`, returns only the records of its namespaces, and none of the whole fleet. */
  list(query: AuditQuery, within?: { readonly namespaces?: readonly string[] }): Promise<AuditView>;
}
