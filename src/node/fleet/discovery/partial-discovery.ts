/** A mask over the full member list, which shows modules only what a partial view would. */
import type { MemberRecord } from "../../../model/fleet/member.ts";
import { nearestOnRing } from "../../../model/fleet/ring.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Peers } from "../../peers/peers.ts";
import type { Membership } from "../membership/membership.ts";
import { FullDiscovery } from "./full-discovery.ts";

export class PartialDiscovery extends FullDiscovery {
  override readonly isPartial = true;
  readonly #membership: Membership;

  constructor({ membership, peers }: { readonly membership: Membership; readonly peers: Peers }) {
    super({ peers, membership: { allKnownMembers: () => membership.unmasked() } });
    this.#membership = membership;
  }

  override sample(): readonly MemberRecord[] {
    return this.#membership.allKnownMembers();
  }

  override async nearest(key: string, count: number): Promise<readonly MemberRecord[]> {
    const all = this.#membership.unmasked().filter(({ status }) => status !== "left");
    const ids = nearestOnRing(key, all.map(({ id }) => id).toSorted(), Math.min(count, 10));
    return ids.flatMap((id) => all.filter((member) => member.id === id));
  }

  override subscribe(owner: string, ids: Iterable<NodeId>): void {
    this.#membership.subscribe(owner, ids);
  }
}
