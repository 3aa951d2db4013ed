/**
 * The self-check, which tests whether a host name points to this fleet before a certificate is ordered for
 * that name.
 *
 * Every ingress proxy answers any HTTP-01 challenge token with `TOKEN.THUMBPRINT`. So the controller can send
 * the same request as the certificate authority (CA) would, without using up the few failed validations that
 * the CA allows per host.
 *
 * A name's owner can point the name at any address, including internal ones. To avoid server-side request
 * forgery, messages never quote a response, and only one redirect is followed: a CDN's redirect to HTTPS with
 * the same address, host and path.
 */
import { randomBytes } from "node:crypto";
import { BlockList, connect, isIP, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { CertificateObstacle } from "../../../model/ingress/status.ts";
import { shortList } from "../../../model/short-list.ts";
import { challengePath } from "./challenges.ts";
import type { SelfCheck } from "./decide.ts";
import { codeOf, type Dns, type LookupResult } from "./dns.ts";

/**
 * The result of probing one address:
 * - `ours`: this fleet responded
 * - `stranger`: another server responded
 * - `refused`: the connection was refused
 * - `silent`: there was no response
 * - `unknown`: this replica has no route to the address, for example without IPv6
 * - `unfit`: the CA cannot reach such an address, so it was not probed
 */
export type ProbeResult = "ours" | "stranger" | "refused" | "silent" | "unknown" | "unfit";

export interface Machine {
  readonly name: string;
  readonly addresses: readonly string[];
  readonly isUp: boolean;
}

export interface SelfCheckOptions {
  readonly dns: Dns;
  readonly thumbprint: string;
  readonly isPublic: boolean;
  readonly machines: readonly Machine[];
  readonly port: number;
  readonly securePort: number;
}

const probeTimeoutMs = 5_000;
const responseBytesMax = 16_384;
const addressesMax = 32;

function networks(...subnets: readonly string[]): (address: string) => boolean {
  const list = new BlockList();
  const family = (address: string) => (isIP(address) === 6 ? "ipv6" : "ipv4");
  for (const [network = "", bits] of subnets.map((one) => one.split("/")))
    list.addSubnet(network, Number(bits), family(network));
  return (address) => list.check(address, family(address));
}

/** Addresses that are never probed. The link-local ranges include cloud metadata services. */
const isNeverProbed = networks(
  "0.0.0.0/8",
  "169.254.0.0/16",
  "224.0.0.0/3",
  "::/128",
  "fe80::/10",
  "ff00::/8",
);
const isPrivate = networks(
  ...["10.0.0.0/8", "100.64.0.0/10", "127.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "::1/128", "fc00::/7"],
);

export function isProbeable(address: string, isPublic: boolean): boolean {
  return isIP(address) !== 0 && !isNeverProbed(address) && !(isPublic && isPrivate(address));
}

export async function selfCheck(host: string, options: SelfCheckOptions): Promise<SelfCheck> {
  const checkAddresses = async ({ records, failure }: LookupResult): Promise<SelfCheck> => {
    const probes = records
      .slice(0, addressesMax)
      .map(async (one) => [one, await probeAddress(one, host, options)] as const);
    return evaluateProbes(host, new Map(await Promise.all(probes)), { ...options, failure });
  };
  const cached = await options.dns.addresses(host);
  const first = await checkAddresses(cached);
  if (first.obstacle === undefined) return first;
  const [server] = await options.dns.zoneServers(host);
  const fresh = await server?.addresses(host);
  const hasChanged =
    fresh !== undefined && fresh.records.length > 0 && String(fresh.records) !== String(cached.records);
  return hasChanged ? checkAddresses(fresh) : first;
}

async function probeAddress(address: string, host: string, options: SelfCheckOptions): Promise<ProbeResult> {
  const { thumbprint, isPublic, port, securePort } = options;
  if (!isProbeable(address, isPublic)) return "unfit";
  const plain = await request(connect({ host: address, port }), host, thumbprint);
  if (plain !== "redirected") return plain;
  // Like the CA during HTTP-01 validation, do not verify the certificate after a redirect to HTTPS.
  const socket = connectTls({ host: address, port: securePort, servername: host, rejectUnauthorized: false });
  return (await request(socket, host, thumbprint)) === "ours" ? "ours" : "stranger";
}

function request(socket: Socket, host: string, thumbprint: string): Promise<ProbeResult | "redirected"> {
  const token = randomBytes(24).toString("base64url");
  const path = `${challengePath}${token}`;
  const isRedirect = (text: string): boolean =>
    /^HTTP\/1\.[01] 30[1278]/.test(text) &&
    [`https://${host}${path}`, `https://${host}:443${path}`].includes(
      /^location: *(\S+)\r$/im.exec(text)?.[1] ?? "",
    );
  return new Promise((resolve) => {
    const timer = setTimeout(() => end("silent"), probeTimeoutMs);
    function end(result: ProbeResult | "redirected"): void {
      clearTimeout(timer);
      socket.destroy();
      resolve(result);
    }
    let text = "";
    socket.on("data", (bytes: Buffer) => {
      text += bytes.toString("latin1");
      if (/^HTTP\/1\.[01] 200/.test(text) && text.includes(`${token}.${thumbprint}`)) end("ours");
      else if (isRedirect(text)) end("redirected");
      else if (text.length > responseBytesMax) end("stranger");
    });
    socket.on("end", () => end(text === "" ? "silent" : "stranger"));
    socket.on("error", (error) => {
      const code = codeOf(error);
      if (code === "ECONNREFUSED") end("refused");
      else end(["ENETUNREACH", "EADDRNOTAVAIL", "EAFNOSUPPORT"].includes(code) ? "unknown" : "silent");
    });
    socket.write(`GET ${path} HTTP/1.1\r\nHost: ${host}\r\nUser-Agent: muster\r\nConnection: close\r\n\r\n`);
  });
}

export function evaluateProbes(
  host: string,
  results: ReadonlyMap<string, ProbeResult>,
  {
    machines,
    isPublic,
    failure,
  }: Pick<SelfCheckOptions, "machines" | "isPublic"> & { readonly failure?: string | undefined },
): SelfCheck {
  const reachableAddresses = machines
    .flatMap(({ addresses, isUp }) => (isUp ? addresses : []))
    .filter((one) => isProbeable(one, isPublic));
  const fleetAddresses =
    reachableAddresses.length > 0 ? formatAddresses(reachableAddresses) : "the public addresses of the nodes";
  if (results.size === 0) {
    const obstacle =
      failure === undefined
        ? {
            message: `${host} has no address in DNS`,
            next: `add A or AAAA records that point to ${fleetAddresses}`,
          }
        : {
            message: `the DNS lookup of ${host} failed (${failure})`,
            next: "check the DNS zone and the nodes' resolver",
          };
    return { hasAddress: failure !== undefined, obstacle };
  }
  // Tolerate a dead node's address if another address works. The address stays in DNS for a while, and
  // certificates must still be renewed during that time.
  const pointsHere = [...results.values()].includes("ours");
  const failing = [...results]
    .filter(([, result]) => result !== "ours" && !(pointsHere && result === "unknown"))
    .map(([address, result]) => ({
      address,
      answer: result,
      dead: deadMachineAt(address, result, pointsHere, machines),
    }));
  const wrong = failing.find(({ dead }) => !pointsHere || dead === undefined);
  if (wrong === undefined) {
    const dead = failing[0]?.dead;
    return dead === undefined ? { hasAddress: true } : { hasAddress: true, deadAddress: dead };
  }
  if (wrong.dead !== undefined) return { hasAddress: true, obstacle: wrong.dead };
  const { address, answer: result } = wrong;
  const isSix = isIP(address) === 6;
  const place = isSix ? `[${address}]:80` : `${address}:80`;
  const dnsHint = `${pointsHere ? "remove that" : "point the"} ${isSix ? "AAAA" : "A"} record${pointsHere ? "" : ` at ${fleetAddresses}`}`;
  const openPortHint = `HTTP-01 validation needs port 80 to be reachable from the Internet: open it, or ${dnsHint}`;
  const [what, next] = {
    stranger: [
      `${address} responds for ${host}, but is not part of this fleet`,
      `${dnsHint}${pointsHere ? "" : forwardingHint}`,
    ],
    refused: [`${place} refuses connections`, openPortHint],
    unfit: [
      `the certificate authority cannot reach the address ${address}`,
      `${dnsHint}, or upload a certificate`,
    ],
  }[result as string] ?? [`${place} does not respond`, openPortHint];
  const ipv6Note = isSix && pointsHere ? ", and the certificate authority tries IPv6 first" : "";
  return {
    hasAddress: true,
    obstacle: {
      message: `${what}${ipv6Note} (DNS returns ${formatAddresses([...results.keys()])})`,
      next: String(next),
    },
  };
}

const forwardingHint = `. A CDN, tunnel or router in front of the fleet must forward ${challengePath}`;

/**
 * Returns a warning if the address may belong to a dead node. A node behind NAT does not know its public
 * address. So an unresponsive address that matches no node is assumed to be a dead node's, if a node is dead
 * and another address of the host works.
 */
function deadMachineAt(
  address: string,
  result: ProbeResult,
  pointsHere: boolean,
  machines: readonly Machine[],
): CertificateObstacle | undefined {
  const owner = machines.find(({ addresses }) => addresses.includes(address));
  const mayBeHidden = owner === undefined && pointsHere && result === "silent";
  const dead = machines.find((one) => !one.isUp && (one === owner || mayBeHidden));
  if (dead === undefined) return undefined;
  const whose = mayBeHidden ? "does not respond and may belong" : "belongs";
  return {
    message: `DNS lists ${address}, which ${whose} to the dead node ${dead.name}, and validation fails whenever the certificate authority picks that address`,
    next: `restart ${dead.name}, or remove ${address} from DNS`,
  };
}

function formatAddresses(addresses: readonly string[]): string {
  return shortList(addresses, 4);
}
