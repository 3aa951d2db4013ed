/** The rules for which releases may follow each other (docs/internals/protocols/upgrades.md). */
import { isOutdated, oldestProtocol, oldestRelease } from "../../../../model/fleet/protocol.ts";
import type { NodeView } from "../../../../model/views.ts";

type Member = Pick<NodeView, "id" | "name" | "status" | "version" | "protocol">;

/** Returns how many releases `to` is after `from`. A patch release counts as none, and a major release as one. */
function releasesBetween(from: string, to: string): number {
  const [fromMajor = 0, fromMinor = 0] = from.split(".").map(Number);
  const [toMajor = 0, toMinor = 0] = to.split(".").map(Number);
  if (fromMajor === toMajor) return toMinor - fromMinor;
  return toMajor - fromMajor + (toMajor > fromMajor ? toMinor : -fromMinor);
}

/**
 * Returns whether the node can return from the version `newer` to `older`. Across releases, that is safe
 * only while another running node keeps the fleet from using the newer protocol.
 */
export function canGoBack(nodes: readonly Member[], node: string, older: string, newer: string): boolean {
  return (
    releasesBetween(older, newer) <= 0 ||
    nodes.some(
      ({ id, status, version }) => id !== node && status === "alive" && releasesBetween(older, version) === 0,
    )
  );
}

/** Returns whether only the node keeps the fleet on `protocol`. Development builds with one version number can differ in it. */
export function isLastOnProtocol(nodes: readonly Member[], node: string, protocol: number): boolean {
  const isNewer = (one: Member): boolean => (one.protocol ?? oldestProtocol) > protocol;
  return (
    nodes.some(isNewer) && nodes.every((one) => one.id === node || one.status !== "alive" || isNewer(one))
  );
}

/** Returns why the node must not get the version `target`, if there is a reason. */
export function releaseProblem(
  nodes: readonly Member[],
  node: Member,
  target: string,
): { readonly message: string; readonly next: string } | undefined {
  const members = nodes.filter(({ status }) => status !== "left");
  const outdated = members.find(({ protocol = oldestProtocol }) => isOutdated(protocol));
  if (outdated !== undefined)
    return {
      message: `${outdated.name} has ${outdated.version}, but every machine needs ${oldestRelease} or later`,
      next: `first upgrade that machine to ${oldestRelease} by hand, or run muster node forget ${outdated.name} if it is gone for good`,
    };
  const distant = members.find(({ version }) => Math.abs(releasesBetween(version, target)) > 1);
  if (distant !== undefined)
    return {
      message: `${target} cannot share a fleet with ${distant.version}, which ${distant.name} runs`,
      next: "upgrade all machines by one release at a time",
    };
  if (canGoBack(nodes, node.id, target, node.version)) return undefined;
  return {
    message: `${node.name} cannot go back from ${node.version} to ${target}, because no running machine has that release, and the fleet may have stored data that it cannot read`,
    next: "pass a newer release with --binary or --package",
  };
}
