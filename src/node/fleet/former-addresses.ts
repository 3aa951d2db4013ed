/**
 * Where the machines of a restored fleet were. One that has power again knows only the others' old addresses, and would run its part of
 * the fleet a second time: so this node asks at each of them now and then, as it calls lost members, until a member is known to be there.
 */
import * as v from "valibot";
import type { MemberRecord } from "../../model/member.ts";
import type { Address, PeerAddress, Transport } from "../../ports/transport.ts";
import { Remembered, type RememberedPorts } from "../turn/remembered.ts";

export interface FormerAddressesPorts extends RememberedPorts {
  readonly transport: Pick<Transport, "whoIsAt">;
  /** This node included. */
  readonly members: () => readonly MemberRecord[];
  readonly join: (peer: PeerAddress) => void;
}

const askMs = 2_000;
const pauseMs = 8_000;
/** Of more addresses so many are asked at a time, in turn. */
const askedMax = 32;

export class FormerAddresses {
  readonly #ports: FormerAddressesPorts;
  readonly #record: Remembered<readonly Address[]>;
  /** What is asked next comes first. */
  #addresses: readonly Address[] = [];
  #cancel = (): void => {};
  #isClosed = false;

  constructor(ports: FormerAddressesPorts) {
    this.#ports = ports;
    this.#record = new Remembered(ports, {
      key: "former-addresses",
      schema: v.array(v.string()),
      subject: "where the machines of the backup were",
    });
  }

  /** Goes on with those that an earlier life of this node has not found. */
  async start(): Promise<void> {
    this.#addresses = (await this.#record.read()) ?? [];
    this.#askIn(0);
  }

  /** Resolves when they are on disk. */
  async add(addresses: readonly Address[]): Promise<void> {
    this.#addresses = [...new Set([...this.#addresses, ...addresses])];
    await this.#record.save(this.#toStore());
    this.#askIn(0);
  }

  close(): void {
    this.#isClosed = true;
    this.#record.close();
    this.#cancel();
  }

  #askIn(ms: number): void {
    const { clock } = this.#ports;
    this.#cancel();
    if (this.#addresses.length > 0 && !this.#isClosed)
      this.#cancel = clock.at(clock.now() + ms, () => void this.#ask());
  }

  async #ask(): Promise<void> {
    const { transport, members, join } = this.#ports;
    // Whoever is there now is remembered as any member is.
    const known = new Set(members().flatMap(({ addresses }) => addresses));
    const open = this.#addresses.filter((address) => !known.has(address));
    const isFewer = open.length < this.#addresses.length;
    const asked = open.slice(0, askedMax);
    this.#addresses = [...open.slice(askedMax), ...asked];
    if (isFewer) this.#record.note(() => this.#toStore());
    await Promise.all(
      asked.map(async (address) => {
        const id = await transport.whoIsAt(address, { timeoutMs: askMs });
        if (id !== undefined && !this.#isClosed) join({ id, addresses: [address] });
      }),
    );
    this.#askIn(pauseMs);
  }

  #toStore(): readonly Address[] | undefined {
    return this.#addresses.length === 0 ? undefined : this.#addresses;
  }
}
