/**
 * The addresses that machines had before the fleet was restored from a backup. An old machine that powers up
 * again knows only old addresses, so it would not find the restored fleet and would run duplicates of its
 * replicas. This node therefore probes each address periodically, as it does for dead nodes, until a fleet
 * member is known at that address.
 */
import * as v from "valibot";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { Address, PeerAddress, Transport } from "../../../ports/transport.ts";
import { PersistedRecord, type PersistedRecordPorts } from "../../turn/persisted-record.ts";

export interface FormerAddressesPorts extends PersistedRecordPorts {
  readonly transport: Pick<Transport, "whoIsAt">;
  /** All members, including this node. */
  readonly members: () => readonly MemberRecord[];
  readonly join: (peer: PeerAddress) => void;
}

const probeTimeoutMs = 2_000;
const pauseMs = 8_000;
/** Maximum number of addresses probed at a time. Longer lists are probed round-robin. */
const probedMax = 32;

export class FormerAddresses {
  readonly #ports: FormerAddressesPorts;
  readonly #record: PersistedRecord<readonly Address[]>;
  /** The addresses, in the order in which they are probed. */
  #addresses: readonly Address[] = [];
  #cancel = (): void => {};
  #isClosed = false;

  constructor(ports: FormerAddressesPorts) {
    this.#ports = ports;
    this.#record = new PersistedRecord(ports, {
      key: "former-addresses",
      schema: v.array(v.string()),
      subject: "machine addresses from the backup",
    });
  }

  /** Resumes probing the addresses at which no member was found before the agent restarted. */
  async start(): Promise<void> {
    this.#addresses = (await this.#record.read()) ?? [];
    this.#scheduleProbe(0);
  }

  /** Resolves once the addresses are on disk. */
  async add(addresses: readonly Address[]): Promise<void> {
    this.#addresses = [...new Set([...this.#addresses, ...addresses])];
    await this.#record.save(this.#toStore());
    this.#scheduleProbe(0);
  }

  /** Drops an address at which a member has responded. A partial view may never list that member. */
  found(address: Address): void {
    if (!this.#addresses.includes(address)) return;
    this.#addresses = this.#addresses.filter((other) => other !== address);
    this.#record.saveInBackground(() => this.#toStore());
  }

  close(): void {
    this.#isClosed = true;
    this.#record.close();
    this.#cancel();
  }

  #scheduleProbe(ms: number): void {
    const { clock } = this.#ports;
    this.#cancel();
    if (this.#addresses.length > 0 && !this.#isClosed)
      this.#cancel = clock.at(clock.now() + ms, () => void this.#probe());
  }

  async #probe(): Promise<void> {
    const { transport, members, join } = this.#ports;
    // Drop addresses that belong to a fleet member, because `MemberCache` stores those.
    const known = new Set(members().flatMap(({ addresses }) => addresses));
    const open = this.#addresses.filter((address) => !known.has(address));
    const isFewer = open.length < this.#addresses.length;
    const probed = open.slice(0, probedMax);
    this.#addresses = [...open.slice(probedMax), ...probed];
    if (isFewer) this.#record.saveInBackground(() => this.#toStore());
    await Promise.all(
      probed.map(async (address) => {
        const id = await transport.whoIsAt(address, { timeoutMs: probeTimeoutMs });
        if (id !== undefined && !this.#isClosed) join({ id, addresses: [address] });
      }),
    );
    this.#scheduleProbe(pauseMs);
  }

  #toStore(): readonly Address[] | undefined {
    return this.#addresses.length === 0 ? undefined : this.#addresses;
  }
}
