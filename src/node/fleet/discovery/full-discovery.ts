/** `Discovery` for a fleet in which every node has the whole member list. */
import { nearestIds } from "../../../core/directory/nearest-nodes.ts";
import { censusOf, type Census } from "../../../model/fleet/census.ts";
import { matchesFilter } from "../../../model/fleet/member-filter.ts";
import type { MemberRecord } from "../../../model/fleet/member.ts";
import type { NodeId } from "../../../model/ids.ts";
import type { Peers } from "../../peers/peers.ts";
import { queryMembers, queryTimeoutMs } from "../../peers/query-members.ts";
import { membersBehind } from "../membership/fleet-state.ts";
import type { Membership } from "../membership/membership.ts";
import type { Discovery, Located, Rows, Selection } from "./discovery.ts";

export interface FullDiscoveryPorts {
  readonly membership: Pick<Membership, "allKnownMembers">;
  readonly peers: Pick<Peers, "call">;
}

export class FullDiscovery implements Discovery {
  readonly isPartial = false;
  readonly isIsolated = false;
  isOff: Discovery["isOff"] = () => false;
  readonly #ports: FullDiscoveryPorts;
  readonly #served = new Map<string, (response: unknown) => boolean>();

  constructor(ports: FullDiscoveryPorts) {
    this.#ports = ports;
  }

  known(id: NodeId): MemberRecord | undefined {
    return this.sample().find((member) => member.id === id);
  }

  sample(): readonly MemberRecord[] {
    return this.#ports.membership.allKnownMembers();
  }

  async locate(id: NodeId): Promise<Located> {
    const member = this.known(id);
    return member === undefined ? { kind: "absent" } : { kind: "found", member };
  }

  async nearest(key: string, count: number): Promise<readonly MemberRecord[]> {
    const members = new Map(this.sample().flatMap((one) => (one.status === "left" ? [] : [[one.id, one]])));
    return nearestIds(key, [...members.keys()].toSorted(), count).flatMap((id) => members.get(id) ?? []);
  }

  /** Does nothing, because every member is in the view already. */
  subscribe(_owner: string, _ids: Iterable<NodeId>): void {}

  async list(selection: Selection = {}): Promise<Rows<MemberRecord>> {
    return limited(this.#selected(selection), selection);
  }

  readonly serve: Discovery["serve"] = (method, isRow = () => true) => {
    this.#served.set(method.name, isRow);
  };

  readonly query: Discovery["query"] = async (method, request, selection = {}) => {
    const { timeoutMs = queryTimeoutMs } = selection;
    const isRow = this.#served.get(method.name);
    if (isRow === undefined) throw new Error(`the RPC method ${method.name} is not served to queries`);
    const { responses, unreachable } = await queryMembers(this.#selected(selection), async (member) => ({
      member,
      response: await this.#ports.peers.call(member.id, method, request, timeoutMs),
    }));
    const rows = responses.filter(({ response }) => isRow(response));
    return {
      ...limited(rows, selection),
      responded: responses.length,
      silent: unreachable.length,
      unreachable,
    };
  };

  estimatedSize(): number {
    return this.sample().length;
  }

  census(): Census {
    return censusOf(this.sample());
  }

  behind(version: number): readonly string[] {
    return membersBehind(this.sample(), version);
  }

  #selected(selection: Selection): readonly MemberRecord[] {
    return this.sample()
      .filter((member) => matchesFilter(member, selection))
      .toSorted((a, b) => (a.id < b.id ? -1 : 1));
  }
}

function limited<Row>(rows: readonly Row[], { limit = Infinity }: Selection): Rows<Row> {
  return { rows: rows.slice(0, limit), isTruncated: rows.length > limit, coverage: 1 };
}
