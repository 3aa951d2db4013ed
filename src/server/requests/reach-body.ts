/** Schemas of a spec's aliases and callers in request bodies. */
import * as v from "valibot";
import {
  mixedReach,
  reachErrors,
  type MixedReach,
  type ReachMaps,
} from "../../manifest/schemas/reach-schema.ts";
import { choice, expected, listOf } from "../../manifest/schemas/text-schemas.ts";
import { closedObject } from "../../manifest/validation/check.ts";
import { parseAlias, parseCaller } from "../../manifest/values/alias-and-allow.ts";
import { parseName, parsePortNumber } from "../../manifest/values/fields.ts";
import { aliasesMax, callersMax, entryPortsMax, exposures } from "../../model/network/reach.ts";
import { integerInRange } from "./body-values.ts";
import { parsed } from "./template-body.ts";
import { protocols } from "../../model/network/protocol.ts";

const port = integerInRange(1, 65_535);
const protocol = choice(protocols);
const optionalTrue = v.exactOptional(v.literal(true, expected("true")));
const aliasPort = closedObject({
  name: v.exactOptional(parsed(parseName)),
  port,
  target: port,
  protocol,
  published: v.exactOptional(listOf("a list of ports", port, entryPortsMax)),
});
const aliasMap = closedObject({
  name: parsed(parseAlias),
  ports: v.exactOptional(listOf("a list of ports", aliasPort, entryPortsMax)),
  each: optionalTrue,
  unready: optionalTrue,
  local: optionalTrue,
});
const portRange = v.pipe(
  closedObject({ first: port, last: port, protocol }),
  v.check(({ first, last }) => first <= last, "first is greater than last"),
);
const allowedPorts = closedObject({
  from: parsed(parseCaller),
  ports: listOf("a list of port ranges", portRange, entryPortsMax),
});

const exposureKey = v.pipe(
  v.string(),
  v.check(
    (key) => parsePortNumber(/^(?:auto:)?([1-9]\d*)\/(?:tcp|udp)$/.exec(key)?.[1] ?? "").ok,
    expected("a port such as 5432/tcp or auto:80/tcp"),
  ),
);

export const reachBodyEntries = {
  allow: v.exactOptional(listOf('a list such as ["shop/web"]', parsed(parseCaller), callersMax)),
  allowPorts: v.exactOptional(listOf("a list of maps", allowedPorts, callersMax)),
  aliases: v.exactOptional(listOf('a list such as ["my_db"]', parsed(parseAlias), aliasesMax)),
  aliasMaps: v.exactOptional(listOf("a list of maps", aliasMap, aliasesMax)),
  exposure: v.exactOptional(
    v.pipe(
      v.record(exposureKey, choice(exposures), expected('a map such as {"5432/tcp": "public"}')),
      v.description(
        "The clients of the ports that are published on every address, by `5432/tcp` or `auto:80/tcp`. A port without an entry is private, except 80 and 443. The agent writes `kept` for a port that has been public since an earlier release, and drops the entries of other ports. In a response without this field, all ports are public.",
      ),
    ),
  ),
};

export function reachValidationErrors(spec: MixedReach & ReachMaps): readonly string[] {
  const { aliases = [], allow = [] } = mixedReach(spec);
  if (aliases.length > aliasesMax)
    return [`aliases and aliasMaps have more than ${aliasesMax} items together`];
  if (allow.length > callersMax) return [`allow and allowPorts have more than ${callersMax} items together`];
  return reachErrors({ aliases, allow });
}
