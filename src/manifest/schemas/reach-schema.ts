/**
 * Schemas of `aliases` and `allow`. A manifest mixes strings and maps in these lists. A spec keeps the maps
 * in `aliasMaps` and `allowPorts`, so that its `aliases` and `allow` are lists of strings in every release.
 */
import * as v from "valibot";
import {
  aliasesMax,
  callersMax,
  entryPortsMax,
  formatAliasPort,
  formatPortRange,
  mergeRanges,
  type AliasMap,
  type AllowedPorts,
  type Reach,
} from "../../model/network/reach.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { order, uniqueSorted } from "../canonical.ts";
import type { Form } from "../tables/field.ts";
import { optionalTrueForm } from "../tables/forms.ts";
import { closedObject } from "../validation/check.ts";
import { parseAlias, parseAliasPort, parseCaller, parsePortRange } from "../values/alias-and-allow.ts";
import { parseName, parsePortNumber } from "../values/fields.ts";
import { choice, field, listOf, parsedText, shortOrLong, type Written } from "./text-schemas.ts";
import { protocols } from "../../model/network/protocol.ts";
import { publicEntry, type StatedAliasPort } from "./exposure-schema.ts";

/** The two lists as a manifest has them. */
export interface MixedReach {
  readonly aliases?: readonly (string | AliasMap)[];
  readonly allow?: readonly (string | AllowedPorts)[];
}

export type ReachMaps = Pick<Reach, "aliasMaps" | "allowPorts">;

const portNumber = parsedText("a port number", parsePortNumber);
const aliasName = parsedText("a name", parseAlias);
const caller = parsedText("a deployment", parseCaller);

const aliasPortSchema = shortOrLong(
  parsedText("a port", parseAliasPort),
  v.pipe(
    closedObject({
      name: v.optional(
        field(parsedText("a name", parseName), {
          type: "name",
          meaning: "Name of the port in SRV queries, such as `_http._tcp.web`.",
          example: "http",
        }),
      ),
      port: field(portNumber, {
        type: "port number",
        meaning: "Port that clients connect to.",
        example: "80",
      }),
      target: v.optional(
        field(portNumber, {
          type: "port number",
          meaning: "Port that this deployment's replicas listen on.",
          example: "8080",
          absent: "the value of `port`",
        }),
      ),
      protocol: v.optional(
        field(choice(protocols), { type: "tcp or udp", meaning: "Protocol of the port.", example: "udp" }),
        "tcp",
      ),
      published: v.optional(
        field(listOf("a list such as [30080]", portNumber, entryPortsMax), {
          type: "list of port numbers",
          meaning:
            "Ports of every node that lead to this port. The deployments that have the alias may share them, and a change replaces no replica.",
          example: "[30080]",
        }),
      ),
      public: publicEntry,
    }),
    v.check(
      (one) => one.public === undefined || one.published !== undefined,
      "has public but is not published: set published",
    ),
    v.transform(({ name, port, target = port, protocol, published, ...stated }): StatedAliasPort => ({
      ...omitUndefined({ name, published, public: stated.public }),
      port,
      target,
      protocol,
    })),
  ),
);

const aliasMapSchema = v.pipe(
  closedObject({
    name: field(aliasName, { type: "host name", meaning: "The alias.", example: "web" }),
    ports: v.optional(
      field(listOf('a list such as ["80:8080"]', aliasPortSchema, entryPortsMax), {
        type: "list of PORT[:TARGET][/PROTOCOL] or maps",
        meaning:
          "Ports of the alias's address that lead to this deployment, each to a target port of its replicas.",
        example: '["80:8080", "53:5353/udp"]',
        absent: "every port, unchanged",
      }),
    ),
    each: field(optionalTrueForm.schema, {
      type: "true or false",
      meaning:
        "Resolves the alias to each replica's own IPv4 address (Kubernetes: a headless Service). Clients then connect to the target ports.",
      example: "true",
    }),
    unready: field(optionalTrueForm.schema, {
      type: "true or false",
      meaning: "Includes replicas that are not ready, even while their init containers run.",
      example: "true",
    }),
    local: field(optionalTrueForm.schema, {
      type: "true or false",
      meaning: "Includes only the replicas on the client's node.",
      example: "true",
    }),
  }),
  v.transform(({ name, ports, each, unready, local }): AliasMap => ({
    name,
    ...omitUndefined({ ports, each, unready, local }),
  })),
);

const allowedPortsSchema = closedObject({
  from: field(caller, {
    type: "NAMESPACE/NAME or NAMESPACE/*",
    meaning: "Deployments that may connect.",
    example: "shop/api",
  }),
  ports: field(listOf("a list such as [5432]", parsedText("a port", parsePortRange), entryPortsMax), {
    type: "list of FIRST[-LAST][/PROTOCOL]",
    meaning:
      "The replicas' own ports that these deployments may connect to. For an alias that maps ports, list the targets.",
    example: "[5432, 53/udp, 8000-8100]",
  }),
});

function checkReach<List>(reachOf: (list: List) => MixedReach): v.RawCheckAction<List> {
  return v.rawCheck<List>(({ dataset, addIssue }) => {
    for (const message of dataset.typed ? reachErrors(reachOf(dataset.value)) : []) addIssue({ message });
  });
}

export const aliasesForm: Form<MixedReach["aliases"]> = {
  schema: v.optional(
    v.pipe(
      listOf("a list such as [my_db]", shortOrLong(aliasName, aliasMapSchema), aliasesMax),
      checkReach((aliases) => ({ aliases })),
      v.transform(unlessEmpty),
    ),
    [],
  ),
  write: (aliases) => aliases.map((one) => (typeof one === "string" ? one : writtenAlias(one))),
};

export const allowForm: Form<MixedReach["allow"]> = {
  schema: v.optional(
    v.pipe(
      listOf("a list such as [shop/web]", shortOrLong(caller, allowedPortsSchema), callersMax),
      checkReach((allow) => ({ allow })),
      v.transform(unlessEmpty),
    ),
    [],
  ),
  write: (allow) =>
    allow.map((one) =>
      typeof one === "string" ? one : { from: one.from, ports: one.ports.map(formatPortRange) },
    ),
};

function writtenAlias({ name, ports, each, unready, local }: AliasMap): Written {
  const writtenPort = (one: StatedAliasPort): Written =>
    (one.name ?? one.published) === undefined
      ? formatAliasPort(one)
      : {
          ...omitUndefined({
            name: one.name,
            published: one.published?.map(String),
            public: one.public?.toString(),
          }),
          port: `${one.port}`,
          ...(one.target === one.port ? {} : { target: `${one.target}` }),
          ...(one.protocol === "tcp" ? {} : { protocol: one.protocol }),
        };
  return omitUndefined({
    name,
    ports: ports?.map(writtenPort),
    each: each && "true",
    unready: unready && "true",
    local: local && "true",
  });
}

/** Returns the errors that involve several entries or ports. */
export function reachErrors(given: MixedReach): readonly string[] {
  const { aliasMaps = [], allowPorts = [] } = canonicalReach(given);
  const published = aliasMaps.flatMap(({ ports = [] }) =>
    ports.flatMap((one) => (one.published ?? []).map((port) => `${port}/${one.protocol}`)),
  );
  return [
    ...repeated(published).map((port) => `the aliases publish the port ${port} twice: remove one`),
    ...(published.length > entryPortsMax ? [`the aliases publish more than ${entryPortsMax} ports`] : []),
    ...aliasMaps
      .filter(({ each, ports }) => each && ports?.some((one) => one.published))
      .map(({ name }) => `the alias ${name} has no address to publish: remove each or published`),
    ...repeated(aliasMaps.map(({ name }) => name)).map(
      (name) => `the alias ${name} has two maps: merge them`,
    ),
    ...aliasMaps.flatMap(({ name, ports = [] }) =>
      [
        ...repeated(ports.map((one) => `${one.port}/${one.protocol}`)),
        ...repeated(ports.flatMap((one) => (one.name === undefined ? [] : `${one.name}/${one.protocol}`))),
      ].map((port) => `the alias ${name} has the port ${port} twice: remove one`),
    ),
    ...allowPorts.flatMap(({ from, ports }) => {
      if (ports.length === 0)
        return `${from} has no ports: list some, or write only ${from} to allow all ports`;
      return ports.length > entryPortsMax ? `${from} has more than ${entryPortsMax} ports: use ranges` : [];
    }),
  ];
}

export function mixedReach({
  aliases = [],
  aliasMaps = [],
  allow = [],
  allowPorts = [],
}: MixedReach & ReachMaps): MixedReach {
  return omitUndefined({
    aliases: unlessEmpty([...aliases, ...aliasMaps]),
    allow: unlessEmpty([...allow, ...allowPorts]),
  });
}

/** Separates the maps from the strings, sorts both, and merges the ports of each caller. */
export function canonicalReach({ aliases = [], allow = [] }: MixedReach): Reach {
  const byCaller = Map.groupBy(
    allow.filter((one) => typeof one !== "string"),
    ({ from }) => from,
  );
  const allowPorts = [...byCaller].map(([from, entries]) => ({
    from,
    ports: mergeRanges(entries.flatMap(({ ports }) => ports)),
  }));
  const aliasMaps = aliases.filter((one) => typeof one !== "string").map(canonicalAlias);
  return omitUndefined({
    aliases: unlessEmpty(uniqueSorted(aliases.filter((one) => typeof one === "string"))),
    allow: unlessEmpty(uniqueSorted(allow.filter((one) => typeof one === "string"))),
    aliasMaps: unlessEmpty(aliasMaps.toSorted((a, b) => order(a.name, b.name))),
    allowPorts: unlessEmpty(allowPorts.toSorted((a, b) => order(a.from, b.from))),
  });
}

function canonicalAlias({ name, ports = [], each, unready, local }: AliasMap): AliasMap {
  const sorted = ports.toSorted((a, b) => a.port - b.port || order(a.protocol, b.protocol));
  return { name, ...omitUndefined({ ports: unlessEmpty(sorted), each, unready, local }) };
}

function repeated(texts: readonly string[]): readonly string[] {
  return [...Map.groupBy(texts, (text) => text)].flatMap(([text, all]) => (all.length > 1 ? text : []));
}

function unlessEmpty<List extends readonly unknown[]>(list: List): List | undefined {
  return list.length === 0 ? undefined : list;
}
