/** The rule by which load balancers, DNS and proxies avoid the replicas behind a link that loses packets. */

export interface MaybeLossy {
  /** The replica is behind a lossy link, as seen from this node. */
  readonly isLossy?: boolean;
}

/** Returns the replicas that get new connections. Lossy replicas get them only if there is no other. */
export function withoutLossy<Replica extends MaybeLossy>(replicas: readonly Replica[]): readonly Replica[] {
  const healthy = replicas.filter(({ isLossy }) => isLossy !== true);
  return healthy.length === 0 ? replicas : healthy;
}
