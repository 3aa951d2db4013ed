/** The deployments behind the listeners of the table. Each runs server.ts on n1. */
import { join } from "node:path";
import { pushExampleImages } from "../example-images.ts";
import { registryHost, type Fleet } from "../fleet.ts";
import { addresses } from "./table.ts";

export const serverImage = `${registryHost}/server:1`;
export const serverFile = join(import.meta.dir, "server.ts");
/** Bun is mounted, because it would make the image slow to build and to pull. */
export const bunMount = `${process.execPath}:/bun:ro`;

export function pushServerImage(fleet: Fleet): Promise<void> {
  const image = { files: { "server.ts": serverFile }, mounted: [process.execPath], settings: [] };
  return pushExampleImages(fleet, { "server:1": image });
}

export const serverCommand = (...args: readonly string[]): string[] => ["/bun", "/server.ts", ...args];

type Port = string | object;

/** Returns a manifest that publishes each port for TCP and for UDP. */
function server(name: string, args: readonly string[], ports: readonly Port[], fields: object = {}): object {
  const udp = ports.map((port) => (typeof port === "string" ? `${port}/udp` : { ...port, protocol: "udp" }));
  return {
    name,
    image: serverImage,
    command: serverCommand(name, ...args),
    mounts: [bunMount],
    ports: [...ports, ...udp],
    place: { on: ["node=n1"] },
    update: { watch: "0s" },
    ...fields,
  };
}

/** `changing` are the declarations of the ports 443, 5000 and 5001. */
export function balanced(changing: readonly string[] = ["443:7", "5000:7", "0.0.0.0:5001:7"]): object {
  const long = [
    { container: 7, published: 5004, public: true },
    { container: 7, published: 5005, public: false },
  ];
  const short = ["80:7", "[::]:5002:7", "private:5003:7", "127.0.0.1:5006:7", "5007:80"];
  return server("balanced", ["7,80"], [...changing, ...short, ...long]);
}

const boundTo = ([ipv4, ipv6]: readonly string[], port: number): string[] => [
  `${ipv4}:${port}:7`,
  `[${ipv6}]:${port}:7`,
];

export const manifests: readonly object[] = [
  balanced(),
  server(
    "bound",
    ["7"],
    [...boundTo(addresses.n1, 5010), ...boundTo(addresses.n3, 5011), ...boundTo(addresses.floating, 5012)],
  ),
  server(
    "local",
    ["7,8,9"],
    [
      ...["auto:8", "0.0.0.0:auto:9"],
      { container: 7, published: 5020, direct: true },
      { container: 7, published: 5021, direct: true, public: true },
    ],
  ),
  server("host", ["5030,5031", ...addresses.n1], ["5030:5030", "0.0.0.0:5031:5031"], { network: "host" }),
];

function service(type: string, port: object): object {
  const ports = ["TCP", "UDP"].map((protocol) => ({
    name: protocol.toLowerCase(),
    protocol,
    targetPort: 7,
    ...port,
  }));
  const spec = { type, selector: { app: "pod" }, ports };
  return { apiVersion: "v1", kind: "Service", metadata: { name: type.toLowerCase() }, spec };
}

export const kubernetesObjects: readonly object[] = [
  {
    apiVersion: "apps/v1",
    kind: "Deployment",
    metadata: { name: "pod" },
    spec: {
      selector: { matchLabels: { app: "pod" } },
      template: {
        metadata: { labels: { app: "pod" } },
        spec: {
          nodeSelector: { "kubernetes.io/hostname": "n1" },
          volumes: [{ name: "bun", hostPath: { path: process.execPath } }],
          containers: [
            {
              name: "pod",
              image: serverImage,
              command: serverCommand("pod", "7"),
              volumeMounts: [{ name: "bun", mountPath: "/bun", readOnly: true }],
            },
          ],
        },
      },
    },
  },
  service("NodePort", { port: 7, nodePort: 30040 }),
  service("LoadBalancer", { port: 5041 }),
];
