/** The mounter for guests (model/storage/guest.ts). Ends the guests of a primary before its unmount. */
import { causeText } from "../../model/causes/cause.ts";
import type { PromiseTerms } from "../../model/cohort/promise.ts";
import { allVolumeMountsOf, type VolumeMount } from "../../model/deployment/template.ts";
import type { PromiseId, DeploymentId } from "../../model/ids.ts";
import { machineAccessOf } from "../../model/permissions/machine-access.ts";
import {
  formatMissingOwner,
  guestVolumesOf,
  type GuestVolume,
  holderNameOf,
} from "../../model/storage/guest-volume.ts";
import { ownsVolume } from "../../model/storage/guest.ts";
import { deploymentIdOf } from "../../wire/encoding/digest.ts";
import { MachineMountError, type VolumeMounter } from "../promises/mounts/volume-mounter.ts";
import type { Slot } from "./local-copies.ts";
import type { ReplicationPorts } from "./replication-ports.ts";
import type { Replication } from "./replication.ts";
import { pause } from "../../ports/clock.ts";

export interface GuestPorts extends Pick<
  ReplicationPorts,
  "clock" | "activePromises" | "cohortOf" | "mountFailed"
> {
  readonly hasEditor: (namespace: string) => boolean;
  /** Returns the error of the last attempt to mount a deployment's volumes, until an attempt succeeds. */
  readonly mountFailureOf: (deployment: DeploymentId) => string | undefined;
}

const pollMs = 50;

function volumesOf({ namespace, template }: PromiseTerms): readonly GuestVolume[] {
  return guestVolumesOf(namespace, allVolumeMountsOf(template));
}

export class Guests implements VolumeMounter {
  readonly #ports: GuestPorts;
  readonly #replication: Replication;
  /** The promises whose containers may use a primary's mount. */
  readonly #guests = new Map<PromiseId, readonly GuestVolume[]>();

  constructor(ports: GuestPorts, replication: Replication) {
    this.#ports = ports;
    this.#replication = replication;
    replication.beforeUnmount((slot) => this.#endGuestsOf(slot));
  }

  async mount(terms: PromiseTerms, signal: AbortSignal): Promise<void> {
    for (const volume of volumesOf(terms)) await this.#awaitHolder(volume, signal);
    this.#track(terms);
    for (const volume of volumesOf(terms)) await this.#directoryOf(terms, volume);
  }

  async directory(terms: PromiseTerms, mount: VolumeMount): Promise<string | undefined> {
    const [volume] = guestVolumesOf(terms.namespace, [mount]);
    return volume && this.#directoryOf(terms, volume);
  }

  /** Does nothing, because a guest must not fail the primary's writes. */
  async abort(): Promise<void> {}

  async unmount({ id }: PromiseTerms): Promise<void> {
    this.#guests.delete(id);
  }

  async retain(promises: readonly PromiseTerms[]): Promise<void> {
    for (const terms of promises) this.#track(terms);
  }

  #track(terms: PromiseTerms): void {
    const volumes = volumesOf(terms);
    if (volumes.length > 0 && !this.#guests.has(terms.id)) this.#guests.set(terms.id, volumes);
  }

  /** Waits for the mount of a shared replicated volume, because a retry with backoff would slow a failover. */
  async #awaitHolder(held: GuestVolume, signal: AbortSignal): Promise<void> {
    const { namespace, name, replica, volume } = held;
    const slot = { deployment: deploymentIdOf(namespace, name), replica };
    if (name !== holderNameOf(volume)) return;
    while ((await this.#replication.guestDirectory(slot, volume)) === undefined) {
      const failure = this.#ports.mountFailureOf(slot.deployment);
      if (failure !== undefined) throw new Error(`volume ${volume}: ${failure}`);
      await pause(this.#ports.clock, pollMs, signal);
      signal.throwIfAborted();
    }
  }

  async #directoryOf(guest: PromiseTerms, volume: GuestVolume): Promise<string> {
    const { activePromises, hasEditor } = this.#ports;
    const owners = activePromises().filter((terms) => ownsVolume(terms, volume));
    const isForOperators = ({ template }: PromiseTerms): boolean => machineAccessOf(template).length > 0;
    // Checked here, because either deployment may have changed since the other was declared.
    if (hasEditor(guest.namespace) && owners.some(isForOperators) && !isForOperators(guest))
      throw new Error(
        `${volume.name} has host access, so a job that editors can change cannot mount its volume; give the job host access too, or use a namespace without editors`,
      );
    const directory = owners[0] && (await this.#replication.guestDirectory(owners[0], volume.volume));
    if (directory !== undefined) return directory;
    if (owners.length > 0) throw new Error(`waiting for ${volume.name} to mount the volume ${volume.volume}`);
    throw new MachineMountError(`this node ${formatMissingOwner(volume)}`);
  }

  async #endGuestsOf(slot: Slot): Promise<void> {
    const { clock, cohortOf, mountFailed } = this.#ports;
    const ends = [...this.#guests].map(async ([promise, volumes]) => {
      const guest = volumes.find(
        ({ namespace, name, replica }) =>
          deploymentIdOf(namespace, name) === slot.deployment && replica === slot.replica,
      );
      if (guest === undefined) return;
      const { name: owner, volume } = guest;
      const cause =
        owner === holderNameOf(volume)
          ? causeText("volume-unavailable", { volume })
          : causeText("volume-unmounting", { owner, volume });
      // A `mount` after the `unmount` makes a new entry, and gets no directory from a primary that is closing.
      while (this.#guests.get(promise) === volumes && cohortOf(promise) !== undefined) {
        mountFailed(promise, cause);
        await pause(clock, pollMs);
      }
    });
    await Promise.all(ends);
  }
}
