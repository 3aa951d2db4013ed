/**
 * The names that this node has reserved as a witness, for exclusive deployments that are being created (rule F12
 * in docs/internals/protocols/bootstrap.md). A reservation stays on disk until the directory has a record of the
 * deployment, or until its cohort is gone.
 */
import * as v from "valibot";
import { statusByRecord, statusByVoters, type ReservationStatus } from "../../core/bootstrap/reservation.ts";
import type { Reservation } from "../../model/fleet/witness.ts";
import { deploymentOf, type DeploymentId } from "../../model/ids.ts";
import { reservationSchema } from "../../wire/membership/witnesses.ts";
import { pollVoters, type PollPorts } from "../cohorts/routing/poll-voters.ts";
import type { Directory } from "../fleet/directory/directory.ts";
import type { Discovery } from "../fleet/discovery/discovery.ts";
import type { WitnessList } from "../fleet/witnesses/witness-list.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../turn/persisted-record.ts";

export interface ReservationsPorts extends PersistedRecordPorts, PollPorts {
  readonly directory: Pick<Directory, "cohortRecordOf">;
  readonly discovery: Pick<Discovery, "isOff">;
  readonly witnessList: Pick<WitnessList, "isGone">;
}

const scanIntervalMs = 10_000;

export class Reservations {
  readonly #ports: ReservationsPorts;
  readonly #record: PersistedRecord<readonly Reservation[]>;
  #all: readonly Reservation[] = [];
  /** Defined while a scan is scheduled or running. */
  #cancelScan: (() => void) | undefined;
  #isClosed = false;

  constructor(ports: ReservationsPorts) {
    this.#ports = ports;
    const schema = v.array(reservationSchema);
    this.#record = new PersistedRecord(ports, { key: "reservations", schema, subject: "reserved names" });
  }

  /** Call before the node responds to others. */
  async load(): Promise<void> {
    this.#all = (await this.#record.read()) ?? [];
    this.#scheduleScan();
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelScan?.();
    this.#record.close();
  }

  of(deployment: DeploymentId): readonly Reservation[] {
    return this.#all.filter(({ group }) => deploymentOf(group) === deployment);
  }

  /** Resolves once the reservation is on disk. */
  async add(reservation: Reservation): Promise<void> {
    this.#all = [...this.#all.filter(({ group }) => group !== reservation.group), reservation];
    this.#scheduleScan();
    await this.#record.save(this.#all);
  }

  /** Asks the directory what has become of a reservation's cohort, and then the cohort's voters. Never rejects. */
  async statusOf(reservation: Reservation): Promise<ReservationStatus> {
    const { directory, discovery, witnessList } = this.#ports;
    const record = await directory.cohortRecordOf(deploymentOf(reservation.group)).catch(() => undefined);
    const status = statusByRecord(reservation, record);
    if (status !== undefined) return status;
    const responses = await pollVoters(this.#ports, { cohort: reservation });
    return statusByVoters(reservation, responses, (id) => witnessList.isGone(id) || discovery.isOff(id));
  }

  #scheduleScan(): void {
    const { clock } = this.#ports;
    if (this.#isClosed || this.#all.length === 0) return;
    this.#cancelScan ??= clock.at(clock.now() + scanIntervalMs, () => void this.#scan());
  }

  async #scan(): Promise<void> {
    for (const reservation of this.#all) {
      const { kind } = await this.statusOf(reservation);
      if (this.#isClosed) return;
      if (kind !== "pending") this.#all = this.#all.filter((one) => one !== reservation);
    }
    this.#record.saveInBackground(() => (this.#all.length === 0 ? undefined : this.#all));
    this.#cancelScan = undefined;
    this.#scheduleScan();
  }
}
