/** Maps uids and gids between the host and a container's user namespace. */

/** Number of IDs in a user namespace's range. */
const rangeSize = 65_536;

/** Maps a host ID into the container. An ID outside the range is returned unchanged. */
export function insideId(id: number, base: number): number {
  return base > 0 && id >= base && id < base + rangeSize ? id - base : id;
}

/** Maps a container ID to the host. An ID beyond the range maps to the container's `nobody`. */
export function outsideId(id: number, base: number): number {
  if (base === 0) return id;
  return id < rangeSize ? base + id : base + rangeSize - 2;
}
