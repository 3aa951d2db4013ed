/** The scheduled backups of the soak test, and their restore on new machines. */
import { Disaster } from "../disaster.ts";
import type { Fleet } from "../fleet.ts";
import { members, spares } from "./machines.ts";

/** The schedules differ, because the machines share their CPUs. */
const schedules = { default: "*/6 * * * *", forum: "3-59/6 * * * *" };

export class Backups {
  readonly #fleet: Fleet;
  readonly #disaster: Disaster;

  private constructor(fleet: Fleet, disaster: Disaster) {
    this.#fleet = fleet;
    this.#disaster = disaster;
  }

  static async prepare(fleet: Fleet): Promise<Backups> {
    return new Backups(fleet, await Disaster.prepare(fleet, "forum"));
  }

  close(): Promise<void> {
    return this.#disaster.s3.stop();
  }

  /** Installs the add-on for each namespace with data. */
  async install(): Promise<void> {
    for (const [namespace, schedule] of Object.entries(schedules)) {
      const parameters = [...this.#disaster.s3.parameters, `schedule=${schedule}`, "keep=2"];
      await this.#fleet.text("n1", "add", "backup", "-n", namespace, ...parameters, "--timeout=10m");
    }
  }

  /** Returns the time of each volume's last complete backup, according to restic. */
  async lastTimes(): Promise<ReadonlyMap<string, number>> {
    const snapshots: { hostname: string; time: string }[] = JSON.parse(
      await this.#disaster.s3.restic("snapshots", "--no-lock", "--tag=complete", "--json"),
    );
    const times = snapshots.map(({ hostname, time }) => [hostname, Date.parse(time)] as const);
    return new Map(times.toSorted((a, b) => a[1] - b[1]));
  }

  async destroyFleet(): Promise<void> {
    await this.#disaster.writeFleetFile();
    await this.#disaster.destroyMachines(members);
  }

  async restore(): Promise<void> {
    await this.#disaster.restoreFleet(spares);
    const words = ["volume", "restore", "--all", "--backup=latest", "--forget-lost"];
    for (const namespace of Object.keys(schedules))
      await this.#fleet.text(spares[0], ...words, "-n", namespace);
  }
}
