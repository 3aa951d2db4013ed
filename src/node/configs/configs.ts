/** Configs and secrets: the requests that change them, and their delivery to the deployments that use them. */
import { ConfigDelivery, type ConfigDeliveryPorts } from "./config-delivery.ts";
import { ConfigRequests, type ConfigRequestsPorts } from "./config-requests.ts";
import { ConfigPoller, type ConfigPollerPorts } from "./config-poller.ts";

export type ConfigsPorts = Omit<ConfigRequestsPorts, "delivery"> & ConfigDeliveryPorts & ConfigPollerPorts;

export class Configs {
  readonly requests: ConfigRequests;
  readonly delivery: ConfigDelivery;
  readonly poller: ConfigPoller;

  constructor(ports: ConfigsPorts) {
    this.delivery = new ConfigDelivery(ports);
    this.requests = new ConfigRequests({ ...ports, delivery: this.delivery });
    this.poller = new ConfigPoller(ports);
  }

  close(): void {
    this.poller.close();
    this.delivery.close();
  }
}
