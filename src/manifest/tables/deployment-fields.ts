/** The table of a deployment's manifest fields (see field.ts), except those of its replica template. */
import { programsForm } from "../schemas/programs-schema.ts";
import * as v from "valibot";
import { canonicalGuarantee, guarantees } from "../../model/cohort/lease.ts";
import { dependenciesMax } from "../../model/deployment/start-order.ts";
import { aliasesForm, allowForm, type MixedReach, type ReachMaps } from "../schemas/reach-schema.ts";
import { type DeploymentSpec, ordinalPolicies } from "../../model/deployment/spec.ts";
import { parseName, parseReplicas } from "../values/fields.ts";
import type { Json } from "../../model/deployment/programs.ts";
import { checkHost, hostsForm } from "../schemas/hosts-schema.ts";
import { jobFlags, jobForm } from "../schemas/job-schema.ts";
import { parseDependency, dependencyNames } from "../schemas/after-schema.ts";
import { placeFlags, placeSchema, writtenPlace, type GivenPlace } from "../schemas/place-schema.ts";
import { parseAlias, parseCaller } from "../values/alias-and-allow.ts";
import { choice, namedTexts, parsedText } from "../schemas/text-schemas.ts";
import { updateForm } from "../schemas/update-schema.ts";
import type { Table } from "./field.ts";
import { defaulted, optionalTrueForm, optional, required } from "./forms.ts";
import { scaleFlags, scaleForm, type Scaling } from "../schemas/scale-schema.ts";
import {
  parseStorage,
  parseSyncEvery,
  parseVerifyEvery,
  failoverForm,
  parseFailover,
  storageForm,
  syncEveryForm,
  verifyEveryForm,
} from "../schemas/copies-schema.ts";
import { exactBytes } from "../../format/bytes.ts";
import { storageBytesDefault } from "../../model/storage/replication.ts";
import { formatSyncEvery, syncEveryMsDefault } from "../../model/storage/sync-interval.ts";
import { formatVerifyEvery, verifyEveryMsDefault } from "../../model/storage/verification.ts";
import { disruptionForm } from "../schemas/disruption-schema.ts";

/**
 * Deployment fields as written in a manifest. Unlike in a spec, the namespace is optional, both for the
 * deployment itself and in references to other deployments.
 */
export interface DeploymentFields
  extends
    Omit<
      DeploymentSpec,
      | "template"
      | "namespace"
      | "after"
      | "place"
      | "holder"
      | "exposure"
      | keyof Scaling
      | keyof MixedReach
      | keyof ReachMaps
    >,
    MixedReach {
  readonly scaling?: Scaling;
  readonly namespace?: string;
  readonly after?: Readonly<Record<string, string>> | undefined;
  readonly place?: GivenPlace;
  readonly hosts?: readonly Json[];
}

const afterSchema = v.pipe(
  namedTexts(dependencyNames),
  v.check(
    (after) => Object.keys(after).length <= dependenciesMax,
    `more than ${dependenciesMax} deployments`,
  ),
);
const guaranteeSchema = v.pipe(
  choice(guarantees),
  v.transform((word) => canonicalGuarantee(word).guarantee),
);

export const deploymentFields: Table<DeploymentFields> = {
  name: {
    form: required(parsedText("a name", parseName)),
    type: "name",
    meaning:
      "Name of the deployment, unique within its namespace. Must be a DNS label: up to 63 lower-case letters, digits and hyphens.",
    example: "web",
    flags: [
      { usage: "--name <name>", help: "name of the deployment (default: the image's)", check: parseName },
    ],
    compose: undefined,
    otherNames: ["container_name"],
  },
  namespace: {
    form: optional(parsedText("a namespace", parseName)),
    type: "name",
    meaning: "Namespace of the deployment. Must be a DNS label.",
    example: "shop",
    absent: "the value of `-n`, or `default`",
    // No flag is needed here, because every command has `-n`.
    flags: [],
    compose: undefined,
  },
  replicas: {
    form: defaulted(parsedText("a whole number", parseReplicas), "1"),
    type: "whole number",
    meaning: "Number of replicas to run, from 0 to 10,000.",
    example: "3",
    flags: [
      {
        usage: "-r, --replicas <number>",
        help: "number of replicas",
        check: parseReplicas,
        default: "1",
      },
    ],
    compose: undefined,
    otherNames: ["count"],
  },
  scaling: {
    name: "scale",
    form: scaleForm,
    type: "map",
    meaning:
      "Autoscaling by CPU use. Scales up immediately, and down after five minutes. With `min: 0`, an idle replica sleeps until a client connects. Cannot be combined with `replicas`, except `replicas: 0` to stop the deployment. Changing this field does not replace replicas.",
    example: "{min: 2, max: 10, cpu: 60%}",
    absent: "no autoscaling",
    flags: scaleFlags,
    compose: undefined,
    otherNames: ["autoscale", "autoscaling"],
  },
  aliases: {
    form: aliasesForm,
    type: "list of host names or maps",
    meaning:
      "Additional DNS names for the deployment within its namespace. Aliases are case-insensitive and may contain `_`. A deployment name takes precedence over an alias, and an alias shared by several deployments resolves to all of them. An alias that is written as a map takes precedence over a deployment name, and has its own IPv4 address, which is balanced over the ready replicas of all deployments with that alias. Changing this field does not replace replicas.",
    example: "[my_db, db.example.com]",
    flags: [
      {
        usage: "--alias <name>",
        help: "additional DNS name within the namespace, such as my_db",
        repeats: "items",
        check: parseAlias,
        others: { "--network-alias": "--alias NAME" },
      },
    ],
    compose: undefined,
  },
  allow: {
    form: allowForm,
    type: "list of NAMESPACE/NAME, NAMESPACE/* or maps",
    meaning:
      "Deployments in other namespaces that may connect to the replicas. Deployments in the same namespace may always connect, unless `private` is set. A map allows only some ports. Changing this field does not replace replicas.",
    example: "[shop/web, blog/*]",
    flags: [
      {
        usage: "--allow <deployment>",
        help: "allow connections from NAMESPACE/NAME or NAMESPACE/*",
        repeats: "items",
        check: parseCaller,
      },
    ],
    compose: undefined,
  },
  private: {
    form: optionalTrueForm,
    type: "true or false",
    meaning:
      "Also blocks connections from the same namespace, except from the deployment's own replicas and from those in `allow`. Published ports keep their clients. Changing this field does not replace replicas.",
    example: "true",
    flags: [
      { usage: "--private", help: "also block connections from the same namespace, except those in --allow" },
    ],
    compose: undefined,
  },
  hosts: {
    form: hostsForm,
    type: "list of NAME, NAME/PATH or maps",
    meaning:
      "Host names that the ingress routes to this deployment, with HTTPS. Shorthand for `programs.entrance` (`entrance` is the ingress). Changing this field does not replace replicas.",
    example: "[{host: shop.example.org, port: 8080}]",
    flags: [
      {
        usage: "--site <name>",
        help: "host name, as NAME or NAME/PATH, that the ingress routes to the deployment's only port (sets hosts)",
        repeats: "items",
        check: checkHost,
      },
    ],
    compose: undefined,
    otherNames: ["ingress", "domains"],
  },
  programs: {
    form: programsForm,
    type: "map of NAME or NAMESPACE/NAME to a map or a list",
    meaning:
      "Settings for programs (deployments with an API socket), keyed by program name. Each listed program receives the deployment's routes and may connect to it, as with `allow`. A name without a namespace refers to the `muster` namespace. Users with the viewer role can read this field, except for password hashes, so do not put other secrets in it. Changing this field does not replace replicas.",
    example: "{shop/proxy: {host: shop.example.org}}",
    flags: [],
    compose: undefined,
  },
  application: {
    form: optional(parsedText("a name", parseName)),
    type: "name",
    meaning:
      "Application that the deployment belongs to within its namespace. When you apply a whole application, as a Compose project or with `--application`, Muster lists its deployments that are missing from the files, and `--prune` deletes them. Changing this field does not replace replicas.",
    example: "shop",
    flags: [],
    compose: undefined,
  },
  after: {
    form: { schema: v.optional(afterSchema, {}), write: (after) => after },
    type: "map of NAME or NAMESPACE/NAME to running, ready or ended",
    meaning:
      "Startup dependencies. The first replica starts only after each listed deployment has reached the given state once: `running` (started), `ready` (a replica is ready) or `ended` (completed successfully). An update also waits for new versions of these deployments in the same `apply`. Changing this field does not replace replicas.",
    example: "{db: ready, migrate: ended}",
    flags: [
      {
        usage: "--after <name=state>",
        help: "start only after another deployment has been running, ready or ended, such as db=ready",
        repeats: "lines",
        check: parseDependency,
      },
    ],
    compose: undefined,
    otherNames: ["depends_on"],
  },
  update: {
    form: updateForm,
    type: "map",
    meaning: "Rolling update policy. Changing this field does not replace replicas.",
    example: "{parallel: 3, watch: 30s}",
    flags: [],
    compose: undefined,
  },
  ordinals: {
    form: optional(choice(ordinalPolicies)),
    type: "stable or ordered",
    meaning:
      "Replicas keep their numbers: each stops before its replacement starts, and a scale-down removes the highest numbers. With `ordered`, a new replica also waits until all lower ones are ready, and a scale-down stops one replica at a time. Changing this field does not replace replicas.",
    example: "ordered",
    flags: [],
    compose: undefined,
  },
  disruption: {
    form: disruptionForm,
    type: "map",
    meaning:
      "Disruption budget, which limits the stops for drains, volume moves and evictions. Updates and scaling ignore it. Changing this field does not replace replicas.",
    example: "{maxUnavailable: 1}",
    flags: [],
    compose: undefined,
  },
  place: {
    form: { schema: v.optional(placeSchema), write: writtenPlace },
    type: "map",
    meaning:
      "Placement rules that select the nodes for the replicas. A change moves only the replicas whose node no longer matches, and each keeps serving until its replacement does.",
    example: "{on: [disk=ssd], prefer: [zone=a]}",
    absent: "any node with capacity",
    flags: placeFlags,
    compose: undefined,
    otherNames: ["affinity", "placement"],
  },
  job: {
    form: jobForm,
    type: "map",
    meaning:
      "Makes the deployment a job, which runs to completion either once (`{}`) or on a schedule. Changes take effect with the next run.",
    example: '{schedule: "30 2 * * *", timeZone: Europe/Berlin}',
    absent: "a long-running service",
    flags: jobFlags,
    compose: undefined,
    otherNames: ["jobTemplate", "periodic"],
  },
  guarantee: {
    form: { schema: v.optional(guaranteeSchema, "available"), write: String },
    type: "available or exclusive",
    meaning:
      "With `exclusive`, at most one instance of each replica runs at any time, under any failure, provided that clocks drift by no more than 10%. A replica on a lost node restarts elsewhere once its lease has expired, by default after about 13 s, and a node stops its replica when it cannot reach a majority of the voters. This field can be changed only while no replica can be running.",
    example: "exclusive",
    flags: [
      {
        usage: "--guarantee <guarantee>",
        help: "exclusive: never run two instances of a replica at the same time, even during failures (default: available)",
        choices: guarantees,
      },
    ],
    compose: undefined,
  },
  storageBytes: {
    name: "storage",
    form: storageForm,
    type: "amount of bytes",
    meaning:
      "With `copies: 2`, the size of one replica's volumes together, from 64Mi to 4Ti, rounded up to a whole Mi. The size can grow but not shrink. Changing this field does not replace replicas.",
    example: "20Gi",
    absent: exactBytes(storageBytesDefault),
    flags: [
      {
        usage: "--storage <amount>",
        help: "with --copies 2: size of the volumes together (default: 10Gi)",
        check: parseStorage,
      },
    ],
    compose: { key: "x-muster-storage", as: "text" },
  },
  failover: {
    form: failoverForm,
    type: "lease or fast",
    meaning:
      "With `copies: 2`, when the secondary takes over from a dead node. `lease` waits until the old instance must have stopped. `fast` does not wait, so an instance that is only cut off can run for 10 s more, without syncing a write. Changing this field does not replace replicas.",
    example: "fast",
    flags: [
      {
        usage: "--failover <mode>",
        help: "with --copies 2: fast takes over from a dead node without waiting for its lease (default: lease)",
        check: parseFailover,
      },
    ],
    compose: { key: "x-muster-failover", as: "text" },
  },
  syncEveryMs: {
    name: "syncEvery",
    form: syncEveryForm,
    type: "duration, or off",
    meaning:
      "With `copies: 2`, how often Muster syncs the volumes, from 100ms to 30s. A failover can lose newer files that the program has not synced itself, such as uploads. Changing this field does not replace replicas.",
    example: "500ms",
    absent: formatSyncEvery(syncEveryMsDefault),
    flags: [
      {
        usage: "--sync-every <duration>",
        help: `with --copies 2: how often to sync the volumes, or off (default: ${formatSyncEvery(syncEveryMsDefault)})`,
        check: parseSyncEvery,
      },
    ],
    compose: { key: "x-muster-sync-every", as: "text" },
  },
  verifyEveryMs: {
    name: "verifyEvery",
    form: verifyEveryForm,
    type: "duration, or off",
    meaning:
      "With `copies: 2`, how often Muster compares the two copies while the replica runs, from 1m to 365d. Changing this field does not replace replicas.",
    example: "1d",
    absent: formatVerifyEvery(verifyEveryMsDefault),
    flags: [
      {
        usage: "--verify-every <duration>",
        help: `with --copies 2: how often to compare the copies, or off (default: ${formatVerifyEvery(verifyEveryMsDefault)})`,
        check: parseVerifyEvery,
      },
    ],
    compose: { key: "x-muster-verify-every", as: "text" },
  },
};
