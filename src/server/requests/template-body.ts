/**
 * Schema of a replica template in a request body. The template must have all defaults filled in: a field may
 * be absent only if its absence has a meaning. Values must be in the canonical form that the manifest parsers
 * produce, so the API rejects any value that is invalid in a manifest.
 */
import { ownImage } from "../../model/images/own-image.ts";
import * as v from "valibot";
import type { Outcome } from "../../model/outcome.ts";
import { anyPort } from "../../model/deployment/spec.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { portOf, templateOf, type TemplateRules } from "../../wire/schemas/template.ts";
import { closedObject, describe } from "../../manifest/validation/check.ts";
import { conflictsOf } from "../../manifest/validation/conflicts.ts";
import * as values from "../../manifest/values/container.ts";
import * as fields from "../../manifest/values/fields.ts";
import { logBytesMin, memoryBytesMin, sizeBytesMin } from "../../manifest/values/quantity.ts";
import { parseExtraHost, parseSysctl } from "../../manifest/values/replica.ts";
import { parseDomain, parseResolver, parseResolverOption } from "../../manifest/values/dns.ts";
import { canonicalTemplate } from "../../manifest/tables/spec-fields.ts";
import {
  choice,
  expected,
  issuePath,
  listOf,
  textOf,
  type NamedParser,
} from "../../manifest/schemas/text-schemas.ts";
import { flag, text, texts, integerInRange } from "./body-values.ts";
import { configNameSchema } from "../../wire/schemas/template.ts";
import { csiParameterPattern } from "../../model/storage/csi.ts";
import { parseSubdomain } from "../../manifest/values/alias-and-allow.ts";
import { documentSchema, missingSchema } from "../../manifest/schemas/document-schema.ts";
import { configContent } from "../../manifest/schemas/config-schema.ts";

/** Returns a schema for text that is already canonical, meaning that `parse` returns it unchanged. */
export function parsed(parse: (text: string) => Outcome<string, string>) {
  return v.pipe(
    text,
    v.rawCheck(({ dataset, addIssue }) => {
      if (!dataset.typed) return;
      const outcome = parse(dataset.value);
      if (!outcome.ok) addIssue({ message: `${describe(dataset.value)} ${outcome.error}` });
      else if (outcome.value !== dataset.value)
        addIssue({ message: `${describe(dataset.value)} must be written as ${describe(outcome.value)}` });
    }),
  );
}

function matching(what: string, pattern: RegExp) {
  return v.pipe(v.string(expected(what)), v.regex(pattern, expected(what)));
}

function mapOf(what: string, pattern: RegExp) {
  return v.record(matching(`the name of a ${what}`, pattern), text, expected("a map of strings"));
}

/** Returns a schema for a map whose values are already canonical. `parse` receives each key and value. */
function parsedMap(parse: NamedParser) {
  return v.pipe(
    v.record(v.string(), text, expected("a map of strings")),
    v.rawCheck(({ dataset, addIssue }) => {
      if (!dataset.typed) return;
      for (const [name, value] of Object.entries(dataset.value)) {
        const outcome = parse(name, value);
        if (outcome.ok && outcome.value === value) continue;
        const path = issuePath(dataset.value, [name]);
        const message = outcome.ok ? `must be written as ${describe(outcome.value)}` : outcome.error;
        addIssue({ message, ...omitUndefined({ path }) });
      }
    }),
  );
}

/** Returns a schema for a size in bytes, where 0 means no limit. */
function bytes(min: number) {
  return v.pipe(
    integerInRange(0, Number.MAX_SAFE_INTEGER),
    v.check((value) => value === 0 || value >= min, `expected 0 or at least ${min}`),
  );
}

const rules: TemplateRules = {
  object: closedObject,
  list: (what, item) => listOf(`a list of ${what}`, item),
  containers: (item) => listOf("a list of containers", item, fields.containersMax),
  kinds: (what, options) => v.union(options, expected(what)),
  choice,
  flag,
  mark: v.literal(true, expected("true")),
  text,
  args: texts,
  document: documentSchema,
  missing: missingSchema,
  program: v.pipe(texts, v.minLength(1, "expected a command")),
  name: matching("a DNS label", fields.namePattern),
  image: v.pipe(
    v.string(expected("an image reference")),
    v.maxLength(fields.imageLengthMax, `longer than ${fields.imageLengthMax} characters`),
    v.regex(new RegExp(`^${ownImage}$|${fields.imagePattern.source}`), expected("an image reference")),
  ),
  path: parsed(values.parsePath),
  target: parsed(values.parseTarget),
  subpath: parsed(values.parseSubpath),
  user: parsed(values.parseUser),
  group: parsed(values.parseGroup),
  signal: parsed(values.parseStopSignal),
  reload: parsed(values.parseReload),
  capability: parsed(values.parseCapabilityName),
  volume: parsed(values.parseVolumeName),
  runtime: parsed(values.parseRuntime),
  hostname: parsed(values.parseHostname),
  subdomain: parsed(parseSubdomain),
  extraHost: parsed(parseExtraHost),
  resolver: parsed(parseResolver),
  domain: parsed(parseDomain),
  resolverOption: parsed(parseResolverOption),
  device: parsed(values.parseDevice),
  httpPath: v.pipe(text, v.regex(fields.httpPathPattern, expected("a path such as /healthz"))),
  content: textOf("text", values.contentLengthMax),
  configContent,
  csiParameters: mapOf("parameter", csiParameterPattern),
  labels: mapOf("label", fields.deploymentLabelPattern),
  variables: v.record(
    matching("the name of a variable", fields.envNamePattern),
    v.lazy((value) =>
      typeof value === "object" && value !== null && "from" in value
        ? closedObject({ from: configNameSchema })
        : text,
    ),
    expected("a map of strings"),
  ),
  headers: v.pipe(
    mapOf("header", fields.headerNamePattern),
    v.check(
      (headers) => Object.values(headers).every((value) => !/[\r\n]/.test(value)),
      "a header's value must be one line",
    ),
  ),
  ulimits: parsedMap(values.parseUlimit),
  sysctls: parsedMap(parseSysctl),
  port: integerInRange(1, 65_535),
  publishedPort: integerInRange(anyPort, 65_535),
  address: parsed(fields.parseAddress),
  cpu: integerInRange(0, Number.MAX_SAFE_INTEGER),
  memory: bytes(memoryBytesMin),
  size: bytes(sizeBytesMin),
  sharedMemory: integerInRange(sizeBytesMin, Number.MAX_SAFE_INTEGER),
  pids: integerInRange(1, values.pidsMax),
  mode: integerInRange(0, 0o7777),
  groupId: integerInRange(0, 2 ** 31 - 1),
  logBytes: integerInRange(logBytesMin, Number.MAX_SAFE_INTEGER),
  logFiles: integerInRange(1, fields.logFilesMax),
  delay: integerInRange(0, fields.durationMsMax),
  duration: integerInRange(1, fields.durationMsMax),
  threshold: integerInRange(1, 1_000),
  stopTimeout: integerInRange(0, fields.stopTimeoutMsMax),
};

export const portSchema = portOf(rules);

export const templateSchema = v.pipe(
  templateOf(rules),
  v.rawCheck(({ dataset, addIssue }) => {
    if (!dataset.typed) return;
    for (const { path, message } of conflictsOf(dataset.value, (list, index) => [list, index])) {
      const items = issuePath(dataset.value, path);
      addIssue({ message, ...omitUndefined({ path: items }) });
    }
  }),
  v.transform(canonicalTemplate),
);
