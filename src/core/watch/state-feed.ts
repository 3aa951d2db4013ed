/**
 * The deployment states that one watch client has, and the deployments that still have to be sent to that
 * client.
 */
import type { DeploymentName } from "../../model/ids.ts";
import type { DeploymentLine, DocumentLine } from "../../model/watch/stream.ts";
import type { Instant } from "../machine.ts";
import { isCoveredByTombstone, parseVersion, versionOf } from "./position.ts";
import { heldAfter, positionOf, type HeldPosition, type WatchedDeployment } from "./watched-deployment.ts";
import { isDocumentCohort } from "./protocol.ts";

export class StateFeed {
  /**
   * The parsed resume token that the client has for each deployment. The value is undefined if the token was
   * malformed.
   */
  readonly #has = new Map<DeploymentName, (HeldPosition & { readonly digest: string }) | undefined>();
  /** Deployments with unsent changes. Only names are queued, so a slow client uses bounded memory. */
  readonly due = new Set<DeploymentName>();
  /** Deployments for which the client has a newer state than this node. */
  readonly heldBack = new Set<DeploymentName>();

  constructor(have: readonly (readonly [DeploymentName, string])[], now: Instant) {
    for (const [name, version] of have) {
      const parsed = parseVersion(version);
      this.#has.set(name, parsed && { ...parsed, since: now, reachedAt: now });
    }
  }

  has(name: DeploymentName): boolean {
    return this.#has.has(name);
  }

  /** Returns the client's next message for a deployment, if any, and records it as sent. */
  take(
    name: DeploymentName,
    subject: WatchedDeployment,
    now: Instant,
  ): DeploymentLine | DocumentLine | undefined {
    this.due.delete(name);
    const wasHeldBack = this.heldBack.delete(name);
    const holdBack = (): undefined => {
      if (!wasHeldBack) subject.resetLookupBackoff();
      this.heldBack.add(name);
      return undefined;
    };
    const had = this.#has.get(name);
    const { shown, tombstone } = subject;
    if (tombstone !== undefined && this.#has.has(name)) {
      if (!isCoveredByTombstone(had?.position, tombstone)) return holdBack();
      this.#has.delete(name);
      return isDocumentCohort(name) ? { document: name, gone: true } : { deployment: name, gone: true };
    }
    if (shown === undefined || shown.is.status === "deleted") return undefined;
    const position = positionOf(shown);
    if (had !== undefined && !subject.mayFollow(position, had)) return holdBack();
    const same = had?.position.lineage === position.lineage ? had : undefined;
    this.#has.set(name, { ...heldAfter(had, position, now), digest: shown.digest });
    if (same?.digest === shown.digest) return undefined;
    const version = versionOf(position, shown.digest);
    if (isDocumentCohort(name)) return shown.document && { document: name, version, is: shown.document };
    return { deployment: name, version, is: shown.is };
  }
}
