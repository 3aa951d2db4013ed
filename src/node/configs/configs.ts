/** Configs and secrets: the requests that change them, and their delivery to the deployments that use them. */
import { gatherLivePromises } from "../promises/promise-gathering.ts";
import { ConfigDelivery, type ConfigDeliveryPorts } from "./config-delivery.ts";
import { ConfigRequests, type ConfigRequestsPorts } from "./config-requests.ts";
import { CopyWatch, type CopyWatchPorts } from "./copy-watch.ts";
import type { PromisesOn } from "./replaced-users.ts";

export type ConfigsPorts = Omit<ConfigRequestsPorts, "delivery" | "promisesOn"> &
  ConfigDeliveryPorts &
  CopyWatchPorts &
  Parameters<typeof gatherLivePromises>[0];

export class Configs {
  readonly requests: ConfigRequests;
  readonly delivery: ConfigDelivery;
  readonly copyWatch: CopyWatch;

  constructor(ports: ConfigsPorts) {
    const promisesOn: PromisesOn = (nodes) => gatherLivePromises(ports, nodes);
    this.delivery = new ConfigDelivery(ports);
    this.requests = new ConfigRequests({ ...ports, delivery: this.delivery, promisesOn });
    this.copyWatch = new CopyWatch(ports);
  }

  close(): void {
    this.copyWatch.close();
    this.delivery.close();
  }
}
