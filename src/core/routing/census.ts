/** The census, and the protocol version that the fleet uses. */
import { censusNamesMax, censusOf } from "../../model/fleet/census.ts";
import type { MemberRecord } from "../../model/fleet/member.ts";
import { oldestProtocol, unconfirmedMachine } from "../../model/fleet/protocol.ts";
import type { FleetCensus, Tally } from "./protocol.ts";

/** The node nearest to this key takes the census. The digits spell "census" in ASCII. */
export const censusKey = "63656e737573".padEnd(32, "0");
/** The oldest version among no members. */
const noVersion = 0xffff;

export class CensusState {
  last: FleetCensus | undefined;
  /** Other nodes adopt this version, and may still work with outdated machines. Only a census raises it. */
  versionInUse = 0;

  /** The interval grows from a second to a minute, so that a new fleet soon has a census. */
  get intervalMs(): number {
    return Math.min(60_000, 1_000 * 1.4 ** (this.last?.round ?? 0));
  }

  accept(census: FleetCensus): void {
    this.last = census;
    this.versionInUse = Math.max(this.versionInUse, census.versions.inUse);
  }

  /** Counts members. A dead member holds the version back, because it may return. */
  tally(members: readonly MemberRecord[]): Tally {
    const { counts, dead } = censusOf(members);
    const staying = members.filter(({ status }) => status !== "left");
    const all = staying.map(({ meta }) => meta.protocolVersions[1]);
    const outdated = staying.filter(
      ({ meta }) => meta.protocolVersions[1] < (this.last?.versions.newest ?? 0),
    );
    const versions = {
      oldest: Math.min(noVersion, ...all),
      newest: Math.max(0, ...all),
      inUse: this.versionInUse,
    };
    return { counts, dead, versions, outdated: outdated.slice(0, censusNamesMax).map(({ name }) => name) };
  }

  /** Returns the next census. The version in use rises only if two complete censuses in a row support that. */
  conclude(tally: Tally, coverage: number): FleetCensus {
    const { last } = this;
    const proven =
      coverage === 1 && last?.coverage === 1 ? Math.min(last.versions.oldest, tally.versions.oldest) : 0;
    const versions = { ...tally.versions, inUse: Math.max(tally.versions.inUse, proven) };
    return { ...tally, versions, coverage, round: (last?.round ?? 0) + 1 };
  }

  behind(version: number): readonly string[] {
    if (version <= Math.max(oldestProtocol, this.versionInUse)) return [];
    const names = this.last !== undefined && this.last.versions.oldest < version ? this.last.outdated : [];
    return names.length > 0 ? names : [unconfirmedMachine];
  }
}
