/** The parameters and the deployment of an add-on that accepts tokens through the ingress. */
import type { Problem } from "../../model/problems/problem.ts";
import type { MusterClient } from "../../client/muster-client.ts";
import { siteValues } from "../../model/ingress/site-values.ts";
import { ingressProgram } from "../../model/ingress/site.ts";
import { deploymentName } from "../../model/deployment/spec.ts";
import type { Addon, Parameter, Values } from "../addon.ts";

export const port = 8000;

export const siteParameters: readonly Parameter[] = [
  { name: "host", help: "host name, such as fleet.example.org", required: true, fault: hostFault },
  {
    name: "addresses",
    help: "allow only clients from these networks, comma-separated, such as 192.0.2.0/24",
    fault: (text) =>
      siteValues.addresses(listIn(text)).ok
        ? undefined
        : "expected comma-separated addresses or networks, such as 192.0.2.0/24,2001:db8::/32",
  },
];

export const siteManifest: Addon["manifest"] = ({ values }, container) => ({
  ...container,
  api: "fleet",
  replicas: 2,
  // The deployment is private and publishes no port, so only the ingress can connect. No other client can
  // forge `X-Forwarded-Proto` to claim that a request used HTTPS.
  private: true,
  probes: { readiness: { tcp: port, period: "1s" } },
  programs: {
    entrance: [
      {
        host: hostIn(values),
        port,
        // The timeout is long because an image pull through the API sends nothing until the pull finishes.
        // An even longer value would affect other hosts: the ingress uses the longest timeout of any host
        // as the client timeout for all hosts.
        timeout: "10m",
        headers: { "Strict-Transport-Security": "max-age=31536000" },
        ...(values["addresses"] === undefined ? {} : { addresses: listIn(values["addresses"]) }),
      },
    ],
  },
});

/** Returns the steps that make the host reachable. */
export async function siteHints(host: string, client: MusterClient): Promise<readonly string[]> {
  return [
    ...((await hasIngress(client))
      ? []
      : [
          `next: install the ingress, which is needed to serve ${host}: muster add ingress mail=YOU@example.org`,
        ]),
    `next: point ${host} to the nodes in DNS; muster ingress shows when its certificate is issued`,
  ];
}

export function notEncrypted(host: string): Problem {
  return {
    code: "forbidden",
    message: "tokens are only accepted over HTTPS",
    next: `use https://${host}, and replace any token that was sent unencrypted`,
  };
}

function hostFault(text: string): string | undefined {
  const host = siteValues.host(text);
  return host.ok && !host.value.startsWith("*")
    ? undefined
    : "expected one host name such as fleet.example.org, without https://, a port, a path or *";
}

/** Returns the host name, normalized as the ingress and browsers write it. */
export function hostIn({ host = "" }: Values): string {
  const read = siteValues.host(host);
  return read.ok ? read.value : host;
}

function listIn(text: string): string[] {
  return text.split(",").map((one) => one.trim());
}

async function hasIngress(client: MusterClient): Promise<boolean> {
  const deployments = await client.deployments(ingressProgram.split("/")[0]);
  return deployments.some((view) => deploymentName(view) === ingressProgram);
}
