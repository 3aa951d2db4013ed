/** Delivery of a new version of a config or secret to the deployments that use it, with retries for leaders that did not respond. */
import type { DeploymentKey } from "../../api/deployments.ts";
import {
  embeddedConfigOf,
  isReloaded,
  isSameContent,
  type NotifiedUser,
} from "../../model/storage/config.ts";
import { byField } from "../../model/cohort/event.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import { workloadOf } from "../../model/deployment/workload.ts";
import { outcomeOf, ProblemError, withUnknownOutcome } from "../../model/problems/problem.ts";
import type { Clock } from "../../ports/clock.ts";
import type { Logger } from "../../ports/logger.ts";
import { internalRequestId } from "../../core/cohort/lineages/inherited-requests.ts";
import { sha256Hex } from "../../wire/encoding/digest.ts";
import type { DeploymentRequests } from "../requests/deployments/deployment-requests.ts";
import { configPollIntervalMs } from "./config-poller.ts";
import type { EmbeddedConfig } from "../../model/storage/sources.ts";

export interface ConfigDeliveryPorts {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly deployments: Pick<DeploymentRequests, "listAwaitingLeaders" | "find" | "change">;
}

interface Delivery {
  readonly copy: EmbeddedConfig;
  readonly by: string | undefined;
}

const firstRetryMs = 1_000;
const longestRetryMs = 10_000;

export class ConfigDelivery {
  readonly #ports: ConfigDeliveryPorts;
  /**
   * The pending retry for each deployment and config. A newer config version replaces the retry of an older
   * one.
   */
  readonly #retries = new Map<string, { readonly setMs: number; readonly cancel: () => void }>();
  #isClosed = false;

  constructor(ports: ConfigDeliveryPorts) {
    this.#ports = ports;
  }

  /**
   * Sends the new config version to each deployment that uses the config, and returns the effect on each. A
   * deployment whose leader does not respond is reported as `untold` (not notified). Call this only after the
   * version is stored, so that a deployment that is declared later reads the version from the store.
   */
  async deliver(namespace: string, delivery: Delivery): Promise<readonly NotifiedUser[]> {
    const users = await outcomeOf(this.#sendToAll(namespace, delivery));
    // The version is stored, so the error must not imply that nothing has changed.
    if (!users.ok) throw new ProblemError(withUnknownOutcome(users.error));
    return users.value;
  }

  async #sendToAll(namespace: string, delivery: Delivery): Promise<readonly NotifiedUser[]> {
    const { deployments, clock } = this.#ports;
    const results = (await deployments.listAwaitingLeaders(namespace)).map(async (listed) => {
      const user = await this.#send(listed, delivery);
      // Stop retrying after `configPollIntervalMs`, because by then the leader has polled the store itself.
      if (user?.effect === "untold")
        this.#retry(listed, delivery, firstRetryMs, clock.now() + configPollIntervalMs);
      return user ?? [];
    });
    return (await Promise.all(results)).flat();
  }

  close(): void {
    this.#isClosed = true;
    for (const { cancel } of this.#retries.values()) cancel();
    this.#retries.clear();
  }

  /** Returns undefined for a deployment that does not use the config. */
  async #send(view: ListedDeployment, { copy: config, by }: Delivery): Promise<NotifiedUser | undefined> {
    const { name, status, freshness } = view;
    if (status !== "active") return undefined;
    if (!isKnown(view)) return { name, effect: "untold" };
    const { template } = view.spec;
    const before = embeddedConfigOf(template.configs, config.name);
    if (before === undefined || workloadOf(view.spec).kind === "one-off") return undefined;
    const requestId = internalRequestId(
      sha256Hex(`configs ${config.name} ${config.setMs} ${freshness.index}`),
    );
    const response = await this.#ports.deployments.change(
      view,
      { requestId, ...byField(by) },
      { kind: "configs", copies: [config] },
    );
    if (!response.ok) return { name, effect: "untold" };
    const { templateHash, epoch, index, changed } = response.value;
    const taken = { templateHash, epoch, index };
    if (templateHash !== view.templateHash) return { name, effect: "update", taken };
    if (!changed || isSameContent(before, config)) return { name, effect: "none", taken };
    return { name, effect: isReloaded(template, config.name) ? "reload" : "next-run", taken };
  }

  #retry(key: DeploymentKey, delivery: Delivery, delayMs: number, until: number): void {
    const { clock, deployments, logger } = this.#ports;
    const { name, setMs } = delivery.copy;
    const id = `${key.namespace}/${key.name}/${name}`;
    const pending = this.#retries.get(id);
    if (this.#isClosed || clock.now() > until || (pending?.setMs ?? 0) > setMs) return;
    pending?.cancel();
    const attempt = async (): Promise<void> => {
      this.#retries.delete(id);
      const found = await deployments.find(key);
      const isPending = found.ok
        ? (await this.#send(found.value, delivery))?.effect === "untold"
        : found.error.code !== "not-found";
      if (isPending) this.#retry(key, delivery, Math.min(2 * delayMs, longestRetryMs), until);
    };
    const cancel = clock.at(clock.now() + delayMs, () => {
      attempt().catch((error: unknown) =>
        logger.debug("failed to deliver a new config version to a deployment", { id, error: String(error) }),
      );
    });
    this.#retries.set(id, { setMs, cancel });
  }
}
