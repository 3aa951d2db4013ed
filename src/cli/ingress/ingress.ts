/** `muster ingress`: shows the status of host names, and registers the subcommands. */
import { siteValues } from "../../model/ingress/site-values.ts";
import { refused, type Outcome } from "../../model/outcome.ts";
import { ProblemError } from "../../model/problems/problem.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { omitUndefined } from "../../model/omit-undefined.ts";
import { IngressControllers } from "../../client/ingress/controllers.ts";
import { declarerOf, nameRows, notesOf, type NameRow } from "../../client/ingress/overview.ts";
import { readIngress } from "../../client/ingress/reading.ts";
import { ingressProblems } from "../../client/ingress/problems.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { connect, explicitNamespace, show, type Program } from "../root.ts";
import type { CliContext } from "../terminal/console.ts";
import { flag } from "../terminal/flags.ts";
import { groups } from "../usage/groups.ts";
import { ingressParent, registerCertificate } from "./certificate.ts";
import { formatHost, formatNames, type IngressReport } from "./status-output.ts";
import { registerPassword } from "./password.ts";
import { registerRelease } from "./release.ts";

export const ingressCommand = {
  name: "ingress",
  group: groups.network,
  description: "list host names with their targets, certificates, request counts and errors",
  register: registerIngress,
};

function registerIngress(program: Program, context: CliContext): void {
  const ingress = ingressParent(program);
  registerCertificate(ingress, context);
  registerPassword(ingress, context);
  registerRelease(ingress, context);
  ingress
    .argument("[host]", "show details of this host name for each machine", flag(parseHost))
    .action(async (host, _options, command) => {
      const flags = command.optsWithGlobals();
      const namespace = explicitNamespace(command, flags, context);
      const shown = await readStatus(connect(flags, context), namespace, host);
      await show(context, flags, shown, () =>
        host === undefined ? formatNames(shown, namespace, Date.now()) : formatHost(shown, Date.now()),
      );
    });
}

/** Parses a host name. Also accepts a URL, as copied from a browser or from the table. */
function parseHost(text: string): Outcome<string, string> {
  const host = siteValues.host(
    text
      .trim()
      .replace(/^https?:\/\//i, "")
      .replace(/(:\d+)?([/?#].*)?$/, ""),
  );
  return host.ok ? host : refused("is not a host name such as shop.example.org");
}

async function readStatus(
  client: MusterClient,
  namespace: string | undefined,
  host: string | undefined,
): Promise<IngressReport> {
  const ingressControllers = new IngressControllers(client);
  const [deployments, reading] = await Promise.all([
    client.deployments(namespace),
    readIngress(client, ingressControllers, namespace),
  ]).finally(() => ingressControllers.close());
  const declarers = deployments.filter(isKnown).flatMap(
    ({ spec, ...view }) =>
      declarerOf({
        ...view,
        ...(spec.programs && { programs: spec.programs }),
        ports: spec.template.containers.flatMap(({ ports }) => ports),
      }) ?? [],
  );
  const all = nameRows(declarers, reading);
  const names = host === undefined ? all : rowsOfHost(all, host, namespace);
  const concerned =
    host === undefined
      ? declarers
      : declarers.filter((one) => names.some(({ deployment }) => deployment === one.deployment));
  return {
    entrance: reading.kind,
    names,
    machines: (reading.kind === "read" ? reading.ingressControllers : []).map((one) => {
      if ("silence" in one) return { node: one.node, silence: one.silence };
      const { isOrdering, countedMs } = one.status;
      return { node: one.node, isOrdering, ...omitUndefined({ countedMs }) };
    }),
    troubles: ingressProblems(concerned, names, reading, Date.now()),
    notes: notesOf(reading),
  };
}

/**
 * Returns the rows of the host, plus the rows of a wildcard that serves the host's remaining paths. Throws if
 * there are none.
 */
function rowsOfHost(
  all: readonly NameRow[],
  host: string,
  namespace: string | undefined,
): readonly NameRow[] {
  const own = all.filter((row) => row.host === host);
  const coversAllPaths = own.some(({ name }) => name === host);
  const wildcard = host.replace(/^[^.]+/, "*");
  const rows =
    coversAllPaths || wildcard === host ? own : [...own, ...all.filter((row) => row.host === wildcard)];
  if (rows.length > 0) return rows;
  throw new ProblemError({
    code: "not-found",
    message: `no deployment ${namespace === undefined ? "that you can see" : `in the namespace ${namespace}`} has the host name ${host}`,
    next: "muster ingress lists the host names",
  });
}
