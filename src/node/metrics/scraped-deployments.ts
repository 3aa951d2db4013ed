/**
 * A cache of the deployments that have the label for Prometheus scraping. Listing deployments is expensive,
 * because it queries every deployment's leader, and any client that can connect may call the service
 * discovery endpoint. A stale list is served while leaders are slow.
 */
import { scrapePlaceOf } from "../../model/usage/scrape-target.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { DeploymentView } from "../../model/views.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { withTimeout } from "../turn/with-timeout.ts";

const cacheTtlMs = 5_000;
const timeoutMs = 2_000;

export interface ScrapedDeploymentsPorts {
  readonly clock: Clock;
  readonly logger: Pick<Logger, "warn">;
  readonly deployments: { list(namespace: string | undefined): Promise<readonly ListedDeployment[]> };
}

export class ScrapedDeployments {
  readonly #ports: ScrapedDeploymentsPorts;
  readonly #namespace: string | undefined;
  #cached: readonly DeploymentView[] = [];
  #refreshing: Promise<void> | undefined;
  #freshUntil = -Infinity;

  constructor(ports: ScrapedDeploymentsPorts, namespace?: string) {
    this.#namespace = namespace;
    this.#ports = ports;
  }

  /** Returns the deployments that have the scrape label, even if its value is invalid. Never rejects. */
  async all(): Promise<readonly DeploymentView[]> {
    const { clock } = this.#ports;
    if (clock.now() < this.#freshUntil) return this.#cached;
    this.#refreshing ??= this.#refresh().finally(() => {
      this.#refreshing = undefined;
      this.#freshUntil = clock.now() + cacheTtlMs;
    });
    await withTimeout(clock, timeoutMs, this.#refreshing, () => new Error("late")).catch(() => {});
    return this.#cached;
  }

  async #refresh(): Promise<void> {
    const { deployments, logger } = this.#ports;
    try {
      // If a deployment's current state cannot be fetched, keep its last targets, because its replicas still
      // run.
      const views = (await deployments.list(this.#namespace)).flatMap((listed) =>
        isKnown(listed) ? listed : this.#cached.filter(({ id }) => id === listed.id),
      );
      const seen = new Set(this.#cached.map(versionOf));
      this.#cached = views.filter((view) => {
        const place = scrapePlaceOf(view.spec.template);
        if (place?.ok === false && !seen.has(versionOf(view)))
          logger.warn("deployment has an invalid scrape label; omitting it from the Prometheus targets", {
            deployment: deploymentName(view),
            reason: place.error,
          });
        return place !== undefined;
      });
    } catch (error) {
      logger.warn("cannot refresh the scrape targets of replicas", { error: String(error) });
    }
  }
}

function versionOf({ id, templateHash }: DeploymentView): string {
  return `${id} ${templateHash}`;
}
