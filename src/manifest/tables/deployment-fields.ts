/** The field table of a deployment, excluding its replica template. */
import { programsForm } from "../schemas/programs-schema.ts";
import * as v from "valibot";
import { canonicalGuarantee, guarantees } from "../../model/lease.ts";
import { prerequisitesMax } from "../../model/order.ts";
import { aliasesMax, callersMax } from "../../model/network/reach.ts";
import type { DeploymentSpec } from "../../model/spec.ts";
import { parseName, parseReplicas } from "../fields.ts";
import type { Json } from "../../model/programs.ts";
import { checkHost, hostsForm } from "../schemas/hosts-schema.ts";
import { jobFlags, jobForm } from "../schemas/job-schema.ts";
import { parsePrerequisite, prerequisiteNames } from "../order.ts";
import { placeFlags, placeSchema, writtenPlace, type GivenPlace } from "../place.ts";
import { parseAlias, parseCaller } from "../reach.ts";
import { choice, listOf, namedTexts, parsedText } from "../schemas/text-schemas.ts";
import { updateForm } from "../schemas/update-schema.ts";
import type { Table } from "./field.ts";
import { defaulted, mark, optional, required, textSet } from "./forms.ts";
import { scaleFlags, scaleForm } from "../schemas/scale-schema.ts";

/**
 * Deployment fields as written in a manifest. The namespace is optional, also in references to other
 * deployments.
 */
export interface DeploymentFields extends Omit<DeploymentSpec, "template" | "namespace" | "after" | "place"> {
  readonly namespace?: string;
  readonly after?: Readonly<Record<string, string>> | undefined;
  readonly place?: GivenPlace;
  readonly hosts?: readonly Json[];
}

const afterSchema = v.pipe(
  namedTexts(prerequisiteNames),
  v.check(
    (after) => Object.keys(after).length <= prerequisitesMax,
    `more than ${prerequisitesMax} deployments`,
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
      "A DNS label: lower-case letters, digits and hyphens, 63 characters at most. Unique within its namespace.",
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
    meaning: "A DNS label.",
    example: "shop",
    absent: "that of `-n`, or `default`",
    // `-n` is a flag of every command.
    flags: [],
    compose: undefined,
  },
  replicas: {
    form: defaulted(parsedText("a whole number", parseReplicas), "1"),
    type: "whole number",
    meaning: "The number of replicas, 0 to 10,000.",
    example: "3",
    flags: [
      {
        usage: "-r, --replicas <number>",
        help: "how many there shall be",
        check: parseReplicas,
        default: "1",
      },
    ],
    compose: undefined,
    otherNames: ["count"],
  },
  scale: {
    form: scaleForm,
    type: "map",
    meaning:
      "The number of replicas follows their use of CPU: up at once, down after five minutes. `replicas` cannot stand beside it, except as 0 for a stopped deployment. A change replaces no replica.",
    example: "{min: 2, max: 10, cpu: 60%}",
    absent: "as many as `replicas` says",
    flags: scaleFlags,
    compose: undefined,
    otherNames: ["autoscale", "autoscaling"],
  },
  aliases: {
    form: textSet(listOf("a list such as [my_db]", parsedText("a name", parseAlias), aliasesMax)),
    type: "list of host names",
    meaning:
      "More names for the deployment within its namespace, in any case and also with `_`. Another deployment's own name wins over an alias, and a shared alias leads to all its deployments. A change replaces no replica.",
    example: "[my_db, db.example.com]",
    flags: [
      {
        usage: "--alias <name>",
        help: "another name by which its namespace finds it, such as my_db",
        repeats: "items",
        check: parseAlias,
        others: { "--network-alias": "--alias NAME" },
      },
    ],
    compose: undefined,
  },
  allow: {
    form: textSet(listOf("a list such as [shop/web]", parsedText("a deployment", parseCaller), callersMax)),
    type: "list of NAMESPACE/NAME or NAMESPACE/*",
    meaning:
      "These deployments of other namespaces may reach the replicas. The own namespace always may, unless `private` is set. A change replaces no replica.",
    example: "[shop/web, blog/*]",
    flags: [
      {
        usage: "--allow <deployment>",
        help: "NAMESPACE/NAME or NAMESPACE/*, of another namespace, that reaches it",
        repeats: "items",
        check: parseCaller,
      },
    ],
    compose: undefined,
  },
  private: {
    form: mark,
    type: "true or false",
    meaning:
      "Closes the deployment to its own namespace, too, except for its own replicas and `allow`. Published ports stay open to all. A change replaces no replica.",
    example: "true",
    flags: [
      { usage: "--private", help: "of its own namespace, too, only those reach it whom --allow names" },
    ],
    compose: undefined,
  },
  hosts: {
    form: hostsForm,
    type: "list of NAME, NAME/PATH or maps",
    meaning:
      "The names by which the fleet's entrance leads visitors here, with HTTPS; short for `programs.entrance`. A change replaces no replica.",
    example: "[{host: shop.example.org, port: 8080}]",
    flags: [
      {
        usage: "--site <name>",
        help: "NAME or NAME/PATH by which the entrance leads visitors to its only port",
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
      "Says what programs are to do with the deployment. Each program that is named gets the deployment's routes, and is let in as by `allow`. A bare name is one of the namespace `muster`. Viewers see the field but for password hashes, so it is no place for other secrets. A change replaces no replica.",
    example: "{shop/proxy: {host: shop.example.org}}",
    flags: [],
    compose: undefined,
  },
  application: {
    form: optional(parsedText("a name", parseName)),
    type: "name",
    meaning:
      "Groups deployments of a namespace. Applying the whole group, as a Compose project or with `--application`, names the deployments that have left the files; `--prune` deletes them. A change replaces no replica.",
    example: "shop",
    flags: [],
    compose: undefined,
  },
  after: {
    form: { schema: v.optional(afterSchema, {}), write: (after) => after },
    type: "map of NAME or NAMESPACE/NAME to running, ready or ended",
    meaning:
      "The first replica waits until each of these deployments has reached its state once: `running` (started), `ready` (a replica is ready) or `ended` (ended well). An update waits for their new versions in the same `apply`. A change replaces no replica.",
    example: "{db: ready, migrate: ended}",
    flags: [
      {
        usage: "--after <name=state>",
        help: "begin only when another deployment has been running, ready or ended once, such as db=ready",
        repeats: "lines",
        check: parsePrerequisite,
      },
    ],
    compose: undefined,
    otherNames: ["depends_on"],
  },
  update: {
    form: updateForm,
    type: "map",
    meaning: "How a new version is rolled out. A change replaces no replica.",
    example: "{parallel: 3, watch: 30s}",
    flags: [],
    compose: undefined,
  },
  place: {
    form: { schema: v.optional(placeSchema), write: writtenPlace },
    type: "map",
    meaning:
      "Chooses the machines for the replicas. A change moves only replicas on machines that no longer fit; each serves until its successor does.",
    example: "{on: [disk=ssd], prefer: [zone=a]}",
    absent: "wherever there is room",
    flags: placeFlags,
    compose: undefined,
    otherNames: ["affinity", "placement"],
  },
  job: {
    form: jobForm,
    type: "map",
    meaning:
      "Makes the deployment a job: its program does a piece of work and ends, once (`{}`) or on a schedule. A change concerns the next run.",
    example: '{schedule: "30 2 * * *", timeZone: Europe/Berlin}',
    absent: "a service",
    flags: jobFlags,
    compose: undefined,
    otherNames: ["jobTemplate", "periodic"],
  },
  guarantee: {
    form: { schema: v.optional(guaranteeSchema, "available"), write: String },
    type: "available or exclusive",
    meaning:
      "`exclusive`: at most one instance of each replica runs at any time, whatever fails, while clocks go at most a tenth wrong. A lost machine's replica starts elsewhere some 13 s later, and a machine ends its replica when cut off from a majority of the voters. The field changes only while no replica may run.",
    example: "exclusive",
    flags: [
      {
        usage: "--guarantee <guarantee>",
        help: "exclusive: never two instances of a replica at a time, whatever fails",
        choices: guarantees,
        default: "available",
      },
    ],
    compose: undefined,
  },
};
