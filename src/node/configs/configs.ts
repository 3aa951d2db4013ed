/** Configs and secrets: the requests that change them, and their delivery to the deployments that use them. */
import { gatherLivePromises } from "../promises/promise-gathering.ts";
import { ConfigDelivery, type ConfigDeliveryPorts } from "./config-delivery.ts";
import { ConfigRequests, type ConfigRequestsPorts } from "./config-requests.ts";
import { ConfigPoller, type ConfigPollerPorts } from "./config-poller.ts";
import type { PromisesOn } from "./data-loss-check.ts";

export type ConfigsPorts = Omit<ConfigRequestsPorts, "delivery" | "promisesOn"> &
  ConfigDeliveryPorts &
  ConfigPollerPorts &
  Parameters<typeof gatherLivePromises>[0];

export class Configs {
  readonly requests: ConfigRequests;
  readonly delivery: ConfigDelivery;
  readonly poller: ConfigPoller;

  constructor(ports: ConfigsPorts) {
    const promisesOn: PromisesOn = (nodes) => gatherLivePromises(ports, nodes);
    this.delivery = new ConfigDelivery(ports);
    this.requests = new ConfigRequests({ ...ports, delivery: this.delivery, promisesOn });
    this.poller = new ConfigPoller(ports);
  }

  close(): void {
    this.poller.close();
    this.delivery.close();
  }
}
