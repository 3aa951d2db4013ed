/**
 * Ingress problems that need user action, with suggested fixes. All text is stripped of control characters.
 */
import { joined } from "../../format/counting.ts";
import { formatSiteError } from "../../model/ingress/site.ts";
import { ingressName } from "../../model/ingress/status.ts";
import type { DeploymentName } from "../../model/ids.ts";
import { sanitize } from "../../model/sanitize.ts";
import { formatAge } from "../../format/duration.ts";
import { formatBlock, quoted } from "./blocked-names.ts";
import { formatDay } from "./cells.ts";
import { responsesOf, type Declarer, type IngressReading, type NameRow } from "./overview.ts";

export interface IngressProblem {
  readonly kind:
    | "no-entrance"
    | "no-feeder"
    | "silent"
    | "reload"
    | "store"
    | "invalid"
    | "taken"
    | "no-replica"
    | "backends-down"
    | "verifier"
    | "no-certificate"
    | "not-renewed"
    | "certificate-ends";
  /** The deployment whose owner has to act: the deployment that declares the host, or the ingress itself. */
  readonly deployment: DeploymentName;
  readonly host?: string;
  readonly what: string;
  readonly next: string;
  /** The command within `next`, if known. */
  readonly command?: string;
}

type Hint = Pick<IngressProblem, "next" | "command">;

/** Builds a hint by replacing `%` in `text` with the command. */
function hint(command: string, text: string): Hint {
  return { command, next: text.replace("%", () => command) };
}

export const addIngressHint = hint("muster add ingress mail=YOU@EXAMPLE.ORG", "an operator can add one: %");
const inspectHint = hint(`muster inspect ${ingressName}`, "% shows its replicas");
const logsHint = (what: string): Hint => hint(`muster logs ${ingressName}`, `% shows ${what}`);

/**
 * A certificate is reported as expiring when this fraction of its lifetime remains. Renewal starts when a
 * third remains, so at a sixth the renewal is long overdue.
 */
const endingShare = 1 / 6;
const endingMsMax = 30 * 24 * 3_600_000;

export function ingressProblems(
  declarers: readonly Declarer[],
  names: readonly NameRow[],
  reading: IngressReading | undefined,
  nowMs: number,
): readonly IngressProblem[] {
  const all = [
    ...(reading?.kind === "absent" ? declarers.map(unserved) : []),
    ...nodeProblems(reading),
    ...storeProblems(reading),
    ...invalidItems(declarers, reading),
    ...names.flatMap((row) => [
      ...targetProblems(row, names),
      ...backendProblems(row),
      ...verifierProblems(row),
      ...certificateProblems(row, nowMs),
    ]),
  ].map((one) => ({ ...one, what: sanitize(one.what), next: sanitize(one.next) }));
  // Remove duplicates, which arise because all paths of a host share one certificate.
  return [...new Map(all.map((one) => [`${one.deployment} ${one.what}`, one])).values()];
}

function unserved({ deployment }: Declarer): IngressProblem {
  const what = `the fleet has no ingress, so the hosts of ${deployment} are not served`;
  return { kind: "no-entrance", deployment, what, ...addIngressHint };
}

function nodeProblems(reading: IngressReading | undefined): readonly IngressProblem[] {
  if (reading?.kind !== "read") return [];
  const deployment = ingressName;
  if (reading.ingressControllers.every((one) => "silence" in one && one.isExpected))
    return [{ kind: "no-feeder", deployment, what: "no ingress replica is running", ...inspectHint }];
  const faults = reading.ingressControllers.flatMap((one) => {
    const { node } = one;
    if ("silence" in one) return one.isExpected ? [] : [{ node, kind: "feeder", message: one.silence }];
    return one.status.proxyFault === undefined ? [] : [{ node, ...one.status.proxyFault }];
  });
  return [...Map.groupBy(faults, ({ kind }) => kind)].map(([kind, alike]): IngressProblem => {
    const on = `on ${joined(alike.map(({ node }) => node))}`;
    const message = alike[0]?.message;
    if (kind === "reload") {
      const what = `${on} the proxy rejected the latest configuration and still uses the previous one: ${message}`;
      return { kind, deployment, what, ...logsHint("the proxy's error") };
    }
    const what = `${on} the ${kind === "feeder" ? "ingress controller reports no status" : "proxy does not respond"}: ${message}`;
    return { kind: "silent", deployment, what, ...inspectHint };
  });
}

function storeProblems(reading: IngressReading | undefined): readonly IngressProblem[] {
  const statuses = responsesOf(reading).map(({ status }) => status);
  const isOrdered = statuses.some(({ isOrdering, storeFault }) => isOrdering && storeFault === undefined);
  const own = reading !== undefined && "storeFault" in reading ? reading.storeFault : undefined;
  const fault = own ?? (isOrdered ? undefined : statuses.find(({ storeFault }) => storeFault)?.storeFault);
  if (fault === undefined) return [];
  const command = "muster recover --lost-are-off";
  const usual =
    fault.code === "no-quorum"
      ? hint(
          command,
          "restart a lost voter; or make sure that the lost voters are powered off, and recover without the writes that only they have: %",
        )
      : logsHint("each attempt");
  const given = fault.next && { next: fault.next, ...(fault.next.includes(command) ? { command } : {}) };
  const what = `${fault.message}; existing certificates are still served`;
  return [{ kind: "store", deployment: ingressName, what, ...(given || usual) }];
}

function invalidItems(
  declarers: readonly Declarer[],
  reading: IngressReading | undefined,
): readonly IngressProblem[] {
  const given = Map.groupBy(
    responsesOf(reading).flatMap(({ status }) => status.invalid),
    ({ deployment }) => deployment,
  );
  return declarers.flatMap(({ deployment, faults }) => {
    // Add the errors that the ingress controllers report. The client cannot detect some of these errors,
    // because it does not know the ports that the ingress listens on.
    const more = (given.get(deployment) ?? [])
      .map(({ fault }) => fault)
      .filter((fault) => !faults.some(({ message }) => fault.includes(message)));
    return [...new Set([...faults.map(formatSiteError), ...more])].map((fault) => ({
      kind: "invalid" as const,
      deployment,
      what: `a host of ${deployment} is invalid: ${fault}`,
      ...hint(
        `muster inspect ${deployment} --manifest`,
        "correct it and apply it again; % shows what is declared",
      ),
    }));
  });
}

function targetProblems(row: NameRow, all: readonly NameRow[]): readonly IngressProblem[] {
  const { name, host, deployment, takenBy, replicas } = row;
  if (takenBy !== undefined) {
    const { cause, ...help } = formatBlock(host, { ...row, takenBy });
    const what = `${name} is not routed to ${deployment}: ${cause}`;
    return [{ kind: "taken", deployment, host, what, ...help }];
  }
  if (replicas === undefined || replicas.ready > 0) return [];
  // Another deployment may serve a shared path.
  if (
    all.some(
      (one) =>
        one.name === name &&
        one.takenBy === undefined &&
        one.machines.some(({ ready }) => ready > 0) &&
        one !== row,
    )
  )
    return [];
  const help =
    replicas.desired === 0
      ? hint(`muster scale ${deployment} 1`, "% starts one")
      : hint(`muster inspect ${deployment}`, "% says why");
  const what = `requests to ${name} fail: ${deployment} has no ready replica`;
  return [{ kind: "no-replica", deployment, host, what, ...help }];
}

function backendProblems({ name, host, deployment, port, machines }: NameRow): readonly IngressProblem[] {
  const failing = machines.filter(({ ready, down }) => ready > 0 && down === ready);
  if (failing.length === 0) return [];
  const reason = failing[0]?.backends?.[0]?.reason ?? "check failed";
  const on = joined(failing.map(({ node }) => node));
  const what = `on ${on} the proxy reaches no replica of ${deployment} for ${name}: ${reason}`;
  const help = hint(
    `muster logs ${deployment}`,
    `check the host's protocol, and that the program listens on port ${port} of all addresses; % shows its output`,
  );
  return [{ kind: "backends-down", deployment, host, what, ...help }];
}

function verifierProblems({ name, host, deployment, machines }: NameRow): readonly IngressProblem[] {
  const failing = machines.filter(({ verifierFault }) => verifierFault !== undefined);
  const fault = failing[0]?.verifierFault;
  if (fault === undefined) return [];
  const on = failing.length === machines.length ? "" : ` on ${joined(failing.map(({ node }) => node))}`;
  const what = `requests to ${name} fail${on}: ${fault.message}`;
  return [{ kind: "verifier", deployment, host, what, next: fault.next }];
}

function certificateProblems(
  { host, deployment, certificate }: NameRow,
  nowMs: number,
): readonly IngressProblem[] {
  if (certificate === undefined) return [];
  const { served, obstacle } = certificate;
  const about = { deployment, host };
  const uploadCommand = `muster ingress certificate ${quoted(host)} < FILE`;
  const retryMs = (obstacle?.retryAtMs ?? 0) - nowMs;
  const why = `${obstacle?.message}${retryMs > 0 ? ` (next attempt in ${formatAge(retryMs)})` : ""}`;
  const help =
    obstacle?.next === undefined
      ? hint(uploadCommand, "fix that, or upload your own certificate: %")
      : { next: obstacle.next };
  if (certificate.isDeclared === true)
    return obstacle
      ? [{ kind: served ? "not-renewed" : "no-certificate", ...about, what: obstacle.message, ...help }]
      : [];
  if (served === undefined)
    return obstacle === undefined
      ? []
      : [
          {
            kind: "no-certificate",
            ...about,
            what: `${host} is waiting for its certificate: ${why}`,
            ...help,
          },
        ];
  const { notBeforeMs, notAfterMs, isOwn } = served;
  const leftMs = notAfterMs - nowMs;
  const ends = `the certificate of ${host} ${leftMs > 0 ? `expires in ${formatAge(leftMs)}` : `expired on ${formatDay(notAfterMs)}`}`;
  const unrenewed = `${ends}, and ${isOwn ? "is not renewed automatically because you uploaded it" : "has not been renewed"}`;
  // For an uploaded certificate, `obstacle` only reports its expiry.
  if (obstacle !== undefined && isOwn)
    return [{ kind: "certificate-ends", ...about, what: unrenewed, ...help }];
  if (obstacle !== undefined)
    return [{ kind: "not-renewed", ...about, what: `${ends}, and is not renewed: ${why}`, ...help }];
  if (leftMs > Math.min(endingMsMax, (notAfterMs - notBeforeMs) * endingShare)) return [];
  const renewing = isOwn ? hint(uploadCommand, "upload a new one: %") : logsHint("each attempt");
  return [{ kind: "certificate-ends", ...about, what: unrenewed, ...renewing }];
}
