/** Response schemas of the watch endpoints, for the OpenAPI document. */
import { addressFamilies } from "../../model/network/endpoints.ts";
import type { PortSpec } from "../../model/deployment/spec.ts";
import { jsonSchema } from "../../wire/schemas/programs.ts";
import { reachEntries } from "../../wire/schemas/scalars.ts";
import * as v from "valibot";
import type { HistoryEvent } from "../../model/cohort/event.ts";
import type { NamespaceView } from "../../model/network/network-views.ts";
import type { UsageView } from "../../model/usage/usage.ts";
import type { NodeView } from "../../model/views.ts";
import type { WatchedDeployment, WatchLine } from "../../model/watch/stream.ts";
import type { Checked } from "../../wire/schemas/template.ts";
import { documentViewEntries } from "../../wire/views/documents.ts";

export function watchResponsesOf(is: Parameters<typeof watchLineOf>[0]) {
  return { watchLine: watchLineOf(is), took: v.strictObject({ isKnown: v.boolean() }) };
}

function watchLineOf(is: {
  readonly deployment: Checked<WatchedDeployment>;
  readonly node: Checked<NodeView>;
  readonly namespace: Checked<NamespaceView>;
  readonly event: Checked<HistoryEvent>;
  readonly port: Checked<PortSpec>;
  readonly usage: Checked<UsageView>;
}): Checked<WatchLine> {
  const name = v.string();
  const yes = v.literal(true);
  const version = v.pipe(
    v.string(),
    v.description("An opaque version. Pass it unchanged in `have` to resume."),
  );
  const replicas = v.array(
    v.strictObject({
      replica: v.number(),
      instance: name,
      node: name,
      ipv4: name,
      ipv6: name,
      families: v.exactOptional(v.array(v.picklist(addressFamilies))),
    }),
  );
  const route = v.strictObject({
    settings: jsonSchema,
    ports: v.array(is.port),
    hasApi: v.exactOptional(yes),
    hasHostAccess: v.exactOptional(yes),
    targetPorts: v.exactOptional(v.record(v.string(), v.number())),
    allow: reachEntries.allow,
    allowPorts: reachEntries.allowPorts,
    private: reachEntries.private,
    waitMs: v.exactOptional(v.number()),
    clientsWait: v.exactOptional(yes),
    replicas,
    draining: replicas,
  });
  return v.union([
    v.strictObject({ deployment: name, version, is: is.deployment }),
    v.strictObject({ deployment: name, gone: yes }),
    v.strictObject({ node: name, version, is: is.node, fleetSize: v.exactOptional(v.number()) }),
    v.strictObject({ node: name, gone: yes, fleetSize: v.exactOptional(v.number()) }),
    v.strictObject({ namespace: name, version, is: is.namespace }),
    v.strictObject({ namespace: name, gone: yes }),
    v.strictObject({ event: name, version, is: is.event }),
    v.strictObject({ event: name, version }),
    v.strictObject({ event: name, missed: yes }),
    v.strictObject({ event: name, gone: yes }),
    v.strictObject({ route: name, n: v.number(), version, is: route }),
    v.strictObject({ route: name, n: v.number(), gone: yes }),
    v.strictObject({ value: name, version, is: v.strictObject({ bytes: v.number(), secret: v.boolean() }) }),
    v.strictObject({ value: name, gone: yes }),
    v.strictObject({ document: name, version, is: v.strictObject(documentViewEntries) }),
    v.strictObject({ document: name, gone: yes }),
    v.strictObject({ usage: is.usage }),
    v.strictObject({
      synced: yes,
      unsure: v.pipe(v.array(name), v.description("Deployments whose state no leader has confirmed.")),
      unsureDocuments: v.exactOptional(v.array(name)),
      unsureStores: v.exactOptional(v.array(name)),
    }),
    v.strictObject({ beat: v.number() }),
  ]);
}
