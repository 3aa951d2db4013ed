/** The page and the API under a name at the entrance, for holders of tokens. */
import { once } from "node:events";
import type { MusterClient } from "../../client/muster-client.ts";
import { siteValues } from "../../model/entrance/site-values.ts";
import { entranceProgram } from "../../model/entrance/site.ts";
import { deploymentName } from "../../model/spec.ts";
import type { Shipped, Values } from "../shipped.ts";

const port = 8000;
const graceMs = 3_000;

export const ui: Shipped = {
  name: "ui",
  summary: "gives the page and the API a name at the entrance, for holders of tokens",
  namespace: "muster",
  parameters: [
    { name: "host", help: "the name, such as fleet.example.org", required: true, fault: hostFault },
    {
      name: "addresses",
      help: "only visitors of these networks, with commas, such as 192.0.2.0/24",
      fault: (text) =>
        siteValues.addresses(listIn(text)).ok
          ? undefined
          : "expected addresses or networks with commas between them, such as 192.0.2.0/24,2001:db8::/32",
    },
  ],
  manifest: ({ values }, container) => ({
    ...container,
    api: "fleet",
    replicas: 2,
    // With no port published, only the entrance comes in: nobody else can say that a request came by HTTPS.
    private: true,
    probes: { readiness: { tcp: port, period: "1s" } },
    programs: {
      entrance: [
        {
          host: hostIn(values),
          port,
          // A pull of an image says nothing until it is done. No longer: the entrance gives all visitors its longest timeout.
          timeout: "10m",
          headers: { "Strict-Transport-Security": "max-age=31536000" },
          ...(values["addresses"] === undefined ? {} : { addresses: listIn(values["addresses"]) }),
        },
      ],
    },
  }),
  async hint({ values }, client) {
    const host = hostIn(values);
    return [
      ...((await hasEntrance(client))
        ? []
        : [
            `next: nothing answers for ${host} without the entrance: muster add entrance mail=YOU@example.org`,
          ]),
      `next: give ${host} the machines' addresses in DNS; muster entrance shows when it has its certificate`,
      `next: muster access add NAME --role viewer --token makes a token, and https://${host}/#TOKEN is its link`,
      `next: with a token in $MUSTER_TOKEN, any computer may say: muster --host https://${host} ps`,
    ].join("\n");
  },
  async run({ client, values, signal, say }) {
    // Every command loads the table of programs, and most need no server.
    const [{ serveTokenProxy }, { visitorsOf }, { pageFiles }] = await Promise.all([
      import("./token-proxy/token-proxy.ts"),
      import("./token-proxy/visitor.ts"),
      import("./server/page-files.ts"),
    ]);
    const proxy = serveTokenProxy({
      host: hostIn(values),
      files: await pageFiles(),
      makeVisitor: visitorsOf((await client.way()).socketPath),
      listen: { hostname: "::", port },
    });
    say(`serves https://${hostIn(values)} to the entrance`);
    if (!signal.aborted) await once(signal, "abort");
    await proxy.stop(graceMs);
  },
};

function hostFault(text: string): string | undefined {
  const host = siteValues.host(text);
  return host.ok && !host.value.startsWith("*")
    ? undefined
    : "expected one name such as fleet.example.org, without https://, a port, a path or *";
}

/** As the entrance and browsers write it. */
function hostIn({ host = "" }: Values): string {
  const read = siteValues.host(host);
  return read.ok ? read.value : host;
}

function listIn(text: string): string[] {
  return text.split(",").map((one) => one.trim());
}

async function hasEntrance(client: MusterClient): Promise<boolean> {
  const deployments = await client.deployments(entranceProgram.split("/")[0]);
  return deployments.some((view) => deploymentName(view) === entranceProgram);
}
