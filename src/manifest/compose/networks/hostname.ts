/** Sets the host name inside a service's containers. */
import { describe } from "../../validation/check.ts";
import { parseHostname } from "../../values/container.ts";
import type { Draft } from "../services/draft.ts";
import { runtimeSupports } from "../services/runtime-support.ts";
import { templateMessage } from "../services/swarm-templates.ts";
import { expectText } from "../files/expect.ts";
import { isInMachineNetwork } from "./network-mode.ts";
import type { Report } from "../files/report.ts";
import { memberOf, textOf, writtenText, type MapTree, type TextTree, type Tree } from "../files/tree.ts";

/**
 * Sets the host name, which defaults to the service name for a service with one replica.
 *
 * In Docker a service can resolve its own name as soon as it starts, and applications use that name to bind
 * and for health checks. In Muster a service name resolves only to ready replicas. A container's host name
 * always resolves to the container itself, so the default keeps those applications working.
 */
export function setHostname(name: string, service: MapTree, draft: Draft, report: Report): void {
  const replicas =
    textOf(memberOf(memberOf(service, "deploy"), "replicas")) ?? textOf(memberOf(service, "scale"));
  const hostname = withDomain(name, service, report);
  // The default applies only to a single replica, and not on the host network, where the container has the
  // host's name.
  const isAlone = replicas === undefined || replicas === "1";
  if (hostname === undefined && isAlone && !isInMachineNetwork(service)) {
    if (runtimeSupports(service, "hostname")) draft.set("hostname", name, service);
    return;
  }
  const own = hostname === undefined ? undefined : plainName(hostname, report);
  if (hostname !== undefined && own !== undefined) draft.set("hostname", own, hostname);
  if (own !== name) refuseSelfCheck(name, memberOf(memberOf(service, "healthcheck"), "test"), report);
}

/** Appends `domainname` to the host name, to match `hostname -f` in Docker. */
function withDomain(name: string, service: MapTree, report: Report): TextTree | undefined {
  const written = expectText(memberOf(service, "hostname"), "a string", report);
  const template = templateMessage(written?.value ?? "");
  if (written !== undefined && template !== undefined) report.refuse(written.at, template);
  const hostname = template === undefined ? written : undefined;
  const domain = expectText(memberOf(service, "domainname"), "a string", report);
  if (domain === undefined || domain.value === "") return hostname;
  report.remark(domain.at, "domainname is appended to the host name, so hostname prints both", /^hostname/);
  return { ...domain, value: `${hostname?.value ?? name}.${domain.value}` };
}

/** Normalizes capitals and underscores, which Docker allows in a host name. */
function plainName(hostname: TextTree, report: Report): string {
  const plain = hostname.value.toLowerCase().replaceAll("_", "-");
  if (plain === hostname.value || !parseHostname(plain).ok) return hostname.value;
  report.remark(
    hostname.at,
    `host names cannot have capitals or underscores: ${describe(writtenText(hostname))} is converted to lower case and hyphens`,
    /^hostname/,
  );
  return plain;
}

/**
 * Rejects a health check that connects to the service's own name, because the name resolves only after the
 * check has passed. A directory may have the same name, so only `host:port`, URLs and paths such as
 * `/dev/tcp/web/80` match.
 */
function refuseSelfCheck(name: string, test: Tree | undefined, report: Report): void {
  const texts = test?.kind === "list" ? test.items : [test];
  const host = RegExp.escape(name);
  const reference = new RegExp(`(?:^|[@\\s"']|/dev/(?:tcp|udp)/)${host}(?::\\d|/| \\d)|//${host}(?![\\w.-])`);
  for (const text of texts)
    if (text?.kind === "text" && reference.test(text.value))
      report.refuse(
        text.at,
        `the health check cannot connect to ${name}, which is reachable only once the service is healthy: use localhost`,
      );
}
