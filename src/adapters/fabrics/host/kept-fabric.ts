/**
 * The fabric for as long as somebody needs it: from the first endpoint to the last, and while the node has a place in the network between
 * machines. So an agent without either leaves the machine as it was.
 *
 * What is there is compared with what should be every few seconds, and mended. By the same way replicas of the first release,
 * whose links ended in the machine's own namespace, move into the fabric while they run.
 */
import { errorMessage } from "../../../model/error-message.ts";
import type { Clock } from "../../../ports/clock.ts";
import { replicaGateway } from "../../../ports/fabric.ts";
import type { Logger } from "../../../ports/logger.ts";
import type { EndpointAllotment } from "./endpoints/endpoint-allotment.ts";
import type { EndpointRecord, EndpointRecords } from "./endpoints/endpoint-records.ts";
import { unavailable } from "./fabric-failure.ts";
import type { FleetPlace, FleetPlaceFile } from "./fleet-place.ts";
import { openGround, type Ground, type GroundOptions } from "./ground.ts";
import { enableForwarding } from "./kernel/machine-network.ts";
import { addAddress, isAdded } from "./kernel/routing.ts";
import { uplinkMtuBytes } from "./kernel/uplink.ts";
import { mendEach } from "./mending.ts";
import { Upkeep } from "./upkeep.ts";

/** Who answers replicas' questions for names, in the fabric's namespace while there is one. */
export interface FabricNames {
  /** Says whether they are answered; harmless when all is as it was. */
  serveIn(within: <T>(open: () => T) => T): Promise<boolean>;
  leave(): Promise<void>;
}

/** What stands on the same ground, and is looked after with it. */
export interface FabricGuest {
  /** Says what was wrong. */
  repair(): Promise<readonly string[]>;
  /** Largest packet that replicas exchange with those of other nodes; undefined when there are none. */
  mtuBytes(): number | undefined;
  /** One comes, before it has a link, or is gone, or has other addresses. */
  replicasChanged(): Promise<void>;
  /** The agent ends. `isLast`: the node has no replicas. */
  close(isLast: boolean): Promise<void>;
}

export interface KeptFabricPorts {
  readonly clock: Clock;
  readonly log: Logger;
  /** Undefined: replicas ask the machine for names. */
  readonly names?: FabricNames;
  readonly records: EndpointRecords;
  readonly place: FleetPlaceFile;
  readonly allotment: EndpointAllotment;
}

/** How long the packet size of the ways out is taken to be what it was. */
const uplinkHoldsMs = 2_000;
/** What somebody else does while a change of our own is under way goes unseen, so all is compared now and then. */
const sureMs = 600_000;
/** The first interface of every namespace. */
const loopback = 1;

export class KeptFabric {
  readonly #ports: KeptFabricPorts;
  readonly #options: GroundOptions;
  readonly upkeep: Upkeep;
  #guest: FabricGuest | undefined;
  #ground: Ground | undefined;
  #isForwarding = false;
  /** Somebody builds in the fabric, and has not said yet what for. */
  #isExpected = false;
  /** When all is compared even if nobody is heard to have changed it. */
  #compareAt = 0;
  #uplink: { readonly mtuBytes: number; readonly until: number } | undefined;

  constructor(ports: KeptFabricPorts, options: GroundOptions) {
    this.#ports = ports;
    this.#options = options;
    this.upkeep = new Upkeep({ ...ports, mend: () => this.#mend() });
  }

  /** What the network between machines stands on, too. Throws FabricError. */
  ground(): Ground {
    if (this.#ground !== undefined) return this.#ground;
    const { records, place } = this.#ports;
    try {
      records.load();
      place.load();
      const ground = openGround(this.#ports, this.#options);
      this.#forgetLost(ground);
      this.#ground = ground;
      // What an earlier agent left is mended, and nobody waits for that.
      this.upkeep.lookLater();
      return ground;
    } catch (error) {
      throw unavailable(error);
    }
  }

  /** What only a machine with replicas needs. Throws FabricError. */
  prepareMachine(): void {
    if (this.#isForwarding) return;
    try {
      const changed = enableForwarding();
      if (changed.length > 0)
        this.#ports.log.info("the machine forwards packets from now on, for its replicas", {
          settings: changed.join(" "),
        });
      this.#isForwarding = true;
    } catch (error) {
      throw unavailable(error);
    }
  }

  /** Makes the fabric for whoever builds in it, until `settle` says whether it stays. */
  async prepare(): Promise<void> {
    const ground = this.ground();
    this.prepareMachine();
    await this.upkeep.run(async () => {
      this.#isExpected = true;
      await ground.space.left();
      ground.space.ensure(this.#mtuBytes(ground));
    });
  }

  /**
   * This node has a place in the network between machines, or none any more. Its replicas have addresses of the block then, those
   * that run one more, and the fabric is there without replicas too.
   */
  async settle(place: FleetPlace | undefined): Promise<void> {
    const before = this.#ports.place.place;
    if (place !== undefined && before !== undefined && before.block !== place.block)
      this.ground().joint.giveUp(before);
    this.#ports.place.set(place);
    this.#isExpected = false;
    if (place === undefined) return this.upkeep.run(() => this.#leave());
    const strangers = this.#ports.allotment.moveIn(place.block);
    this.#compareAt = 0;
    await this.upkeep.adapt();
    await this.ground().table.republish(strangers);
  }

  /** What the machine reaches through the fabric, also by what an earlier agent was told. */
  get networks(): readonly string[] {
    return this.#ports.place.place?.networks ?? [];
  }

  /** Whether this node has a place in the network between machines, also by what an earlier agent was told. */
  get isPlaced(): boolean {
    this.ground();
    return this.#ports.place.place !== undefined;
  }

  async replicasChanged(): Promise<void> {
    await this.#guest?.replicasChanged();
  }

  get records(): readonly EndpointRecord[] {
    return this.#ports.records.all();
  }

  takeIn(guest: FabricGuest): void {
    this.#guest = guest;
  }

  /** For a replica that is about to be wired; says how large its packets may be. */
  ensureSpace(ground: Ground): number {
    if (!ground.joint.isThere || ground.space.routing === undefined)
      ground.space.ensure(this.#mtuBytes(ground));
    return this.#replicaMtuBytes(ground);
  }

  /** The address of the node is the fabric's own as soon as somebody answers there: until then it leads on to the machine. */
  async answerNames({ space }: Ground): Promise<void> {
    const { log, names } = this.#ports;
    try {
      const isAnswered = await names?.serveIn((open) => space.within(open));
      const { routing } = space;
      if (isAnswered !== true || routing === undefined) return;
      isAdded(() => addAddress(routing, { address: `${replicaGateway.ipv4}/32`, link: loopback }));
    } catch (error) {
      log.warn("replicas' questions for names are not answered", { detail: errorMessage(error) });
    }
  }

  async leaveAfterLast(): Promise<void> {
    if (!this.#isNeeded) await this.upkeep.run(() => this.#leave());
  }

  async close(): Promise<void> {
    const ground = this.#ground;
    if (ground === undefined) return;
    await this.upkeep.close();
    await this.#guest?.close(this.#ports.records.all().length === 0);
    // What an earlier agent left, when this one did not live to look after it. Failing that, the next one does.
    await this.leaveAfterLast().catch(() => {});
    this.#ground = undefined;
    ground.close();
  }

  /** Namespaces and links end with the machine's power and records do not: what nothing is left of is not there. */
  #forgetLost({ namespaces, wiring }: Ground): void {
    const { records } = this.#ports;
    for (const record of records.all()) {
      if (namespaces.exists(record.networkNamespace) || wiring.hasLink(record.id)) continue;
      namespaces.remove(record.networkNamespace);
      records.delete(record.id);
    }
  }

  get #isNeeded(): boolean {
    const { place, records } = this.#ports;
    return records.all().length > 0 || this.#isExpected || place.place !== undefined;
  }

  /** Nothing stays on the machine for no replica. */
  async #leave(): Promise<void> {
    const { space, table } = this.ground();
    if (this.#isNeeded) return;
    await table.drop();
    // Another endpoint may have come meanwhile.
    if (this.#isNeeded) return;
    await this.#ports.names?.leave();
    await space.remove();
  }

  async #mend(): Promise<readonly string[] | undefined> {
    if (this.#ground === undefined) return undefined;
    if (!this.#isNeeded) {
      await this.#leave();
      return undefined;
    }
    const ground = this.#ground;
    const { space, table } = ground;
    // With hundreds of replicas a comparison takes a while, and as a rule nobody changed anything.
    const isDue = ground.hasChanged() || this.#ports.clock.now() >= this.#compareAt || !space.isThere;
    // The kernel tells of a change once: it stays due until a comparison has come to its end.
    if (isDue) this.#compareAt = 0;
    const ofSpace = isDue ? space.ensure(this.#mtuBytes(ground)) : [];
    return mendEach([
      () => ofSpace,
      () => this.#restoreSettings(ground),
      () => space.repairFilter(),
      () => table.repair(),
      // Before the links: in a fabric that is another, who reaches whom has to be said before anybody is reached.
      () => this.#guest?.repair() ?? [],
      async () => {
        if (this.#isNeeded) await this.answerNames(ground);
        return this.#isNeeded && isDue ? this.#compare(ground) : [];
      },
    ]);
  }

  /** The kernel tells nobody of most of them, as when `sysctl --system` runs: they are read at each look. */
  #restoreSettings({ joint, space }: Ground): readonly string[] {
    const ofMachine = [...(this.#isForwarding ? enableForwarding() : []), ...joint.restoreSettings()];
    return [
      ...ofMachine.map((setting) => `the machine's setting ${setting}`),
      ...space.restoreSettings().map((setting) => `the fabric's setting ${setting}`),
    ];
  }

  #compare(ground: Ground): readonly string[] {
    const repairs = ground.wiring.repair(this.#ports.records.all(), this.#replicaMtuBytes(ground));
    // What was put right just now is no news.
    ground.hasChanged();
    this.#compareAt = this.#ports.clock.now() + sureMs;
    return repairs;
  }

  /** A packet that fits the tunnel too needs no word from the way that it was too large. */
  #replicaMtuBytes(ground: Ground): number {
    return Math.min(this.#mtuBytes(ground), this.#guest?.mtuBytes() ?? Infinity);
  }

  /** The tables that tell it grow with the replicas: while many come, one look is enough for all of them. */
  #mtuBytes({ machine }: Ground): number {
    const now = this.#ports.clock.now();
    if (this.#uplink === undefined || now >= this.#uplink.until)
      this.#uplink = { mtuBytes: uplinkMtuBytes(machine), until: now + uplinkHoldsMs };
    return this.#uplink.mtuBytes;
  }
}
