/**
 * DNS lookups for certificate validation. Recursive resolvers cache negative responses for a long time, so
 * lookups that must be fresh go to the zone's authoritative servers.
 */
import { Resolver } from "node:dns/promises";
import { errorCode } from "../../../model/error-message.ts";

/**
 * The result of a lookup. `failure` is the error code if the query failed. NXDOMAIN and an empty response are
 * not failures.
 */
export interface LookupResult {
  readonly records: readonly string[];
  readonly failure?: string;
}

async function toLookupResult(lookup: Promise<readonly string[]>): Promise<LookupResult> {
  try {
    return { records: await lookup };
  } catch (error) {
    const code = codeOf(error);
    return code === "ENOTFOUND" || code === "ENODATA" ? { records: [] } : { records: [], failure: code };
  }
}

/**
 * Returns only the error's code, because its message may contain a URL with a password, or untrusted text.
 */
export function codeOf(error: unknown): string {
  if (error instanceof Error && error.name === "TimeoutError") return "ETIMEDOUT";
  const code = errorCode(error) ?? "";
  return /^\w{1,60}$/.test(code) ? code : "failed";
}

export class Dns {
  readonly #resolver = new Resolver({ timeout: 2_000, tries: 2 });
  readonly #isNamed: boolean;

  /** Queries only `server` if it is given, and otherwise the system's resolver. */
  constructor(server?: string) {
    this.#isNamed = server !== undefined;
    if (server !== undefined) this.#resolver.setServers([server]);
  }

  async addresses(host: string): Promise<LookupResult> {
    const [four, six] = await Promise.all([
      toLookupResult(this.#resolver.resolve4(host)),
      toLookupResult(this.#resolver.resolve6(host)),
    ]);
    const records = [...four.records.toSorted(), ...six.records.toSorted()];
    return records.length > 0 ? { records } : { ...six, ...four };
  }

  /** Follows the CNAME chain of a name and returns the last name. */
  async canonical(name: string): Promise<string> {
    let last = name;
    for (let hops = 0; hops < 8; hops += 1) {
      const [next] = (await toLookupResult(this.#resolver.resolveCname(last))).records;
      if (next === undefined) break;
      last = next;
    }
    return last;
  }

  /** Returns resolvers for up to six authoritative servers of the name's zone. */
  async zoneServers(name: string): Promise<readonly Dns[]> {
    if (this.#isNamed) return [];
    for (let zone = name; zone.includes("."); zone = zone.slice(zone.indexOf(".") + 1)) {
      const { records, failure } = await toLookupResult(this.#resolver.resolveNs(zone));
      if (failure !== undefined) break;
      if (records.length === 0) continue;
      const servers = await Promise.all(records.slice(0, 6).map((server) => this.addresses(server)));
      return servers.flatMap((server) => server.records.slice(0, 1)).map((address) => new Dns(address));
    }
    return [];
  }

  /**
   * Returns whether the TXT record has propagated. The CA may query any authoritative server, so every server
   * that responds must have the value.
   */
  async hasTxtRecord(name: string, text: string): Promise<boolean> {
    const query = (dns: Dns) =>
      toLookupResult(dns.#resolver.resolveTxt(name).then((all) => all.map((one) => one.join(""))));
    const results = await Promise.all((await this.zoneServers(name)).map(query));
    const answers = results.filter(({ failure }) => failure === undefined);
    return (answers.length > 0 ? answers : [await query(this)]).every(({ records }) =>
      records.includes(text),
    );
  }
}
