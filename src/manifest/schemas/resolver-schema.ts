/** Schema and flags for `dns`, the resolver settings of a replica. */
import * as v from "valibot";
import type { Resolvers } from "../../model/deployment/spec.ts";
import { closedObject } from "../validation/check.ts";
import { parseDomain, parseResolver, parseResolverOption } from "../values/dns.ts";
import type { Flag, Form } from "../tables/field.ts";
import { field, listOf, parsedText } from "./text-schemas.ts";

/** Maximum number of DNS servers: MAXNS in resolv.conf(5). */
export const serversMax = 3;

const resolversSchema = v.pipe(
  closedObject({
    servers: v.optional(
      field(listOf("a list such as [192.0.2.53]", parsedText("an address", parseResolver), serversMax), {
        type: "list of IPv4 or IPv6 addresses",
        meaning: "Up to three DNS servers for names outside the fleet, queried in this order.",
        example: "[192.0.2.53]",
        absent: "inherited from the node",
      }),
      [],
    ),
    search: v.optional(
      field(listOf("a list such as [example.com]", parsedText("a domain", parseDomain)), {
        type: "list of domains",
        meaning:
          "Search domains for short names, tried after the fleet's own domains. A single `.` means none.",
        example: "[example.com]",
        absent: "inherited from the node",
      }),
      [],
    ),
    options: v.optional(
      field(listOf("a list such as [ndots:2]", parsedText("an option", parseResolverOption)), {
        type: "list of options",
        meaning: "Resolver options, as in resolv.conf(5).",
        example: '["ndots:2", "timeout:1"]',
        absent: "inherited from the node",
      }),
      [],
    ),
  }),
  v.transform(({ servers, search, options }) => canonicalResolvers({ servers, domains: search, options })),
);

export const resolversForm: Form<Resolvers | undefined> = {
  schema: v.optional(resolversSchema),
  write: ({ servers, domains, options }) => ({ servers, search: domains, options }),
  canonical: canonicalResolvers,
};

/** Drops empty lists. The lists are not sorted, because their order is the query order. */
function canonicalResolvers({ servers = [], domains = [], options = [] }: Resolvers): Resolvers | undefined {
  if (servers.length + domains.length + options.length === 0) return undefined;
  return {
    ...(servers.length === 0 ? {} : { servers }),
    ...(domains.length === 0 ? {} : { domains }),
    ...(options.length === 0 ? {} : { options }),
  };
}

export const resolverFlags: readonly Flag[] = [
  {
    usage: "--dns <address>",
    help: "DNS server for names outside the fleet",
    member: "servers",
    repeats: "items",
    translate: parseResolver,
  },
  {
    usage: "--dns-search <domain>",
    help: "DNS search domain, tried after the fleet's own",
    member: "search",
    repeats: "items",
    check: parseDomain,
  },
  {
    usage: "--dns-option <option>",
    help: "resolv.conf option, such as ndots:2",
    member: "options",
    repeats: "items",
    check: parseResolverOption,
    others: { "--dns-opt": "--dns-option" },
  },
];
