/**
 * The self-check, which tests whether a host name points to this fleet.
 *
 * Every proxy responds to any challenge token with `TOKEN.THUMBPRINT`, so the controller can send the same
 * request as the CA without using up the host's few allowed validations.
 *
 * Anyone can point a name at any address. Responses are therefore never quoted, and the only redirect
 * followed is a CDN's redirect to HTTPS with the same address, host and path.
 */
import { randomBytes } from "node:crypto";
import { BlockList, connect, isIP, type Socket } from "node:net";
import { connect as connectTls } from "node:tls";
import type { CertificateObstacle } from "../../../model/entrance/status.ts";
import { challengePath } from "./challenges.ts";
import type { Look } from "./decide.ts";
import { codeOf, type Dns, type Found } from "./dns.ts";

/**
 * The result of probing one address. `unknown` means that this replica has no route to it, for example
 * without IPv6. `unfit` means that the CA cannot reach such an address.
 */
export type Answer = "ours" | "stranger" | "refused" | "silent" | "unknown" | "unfit";

export interface Machine {
  readonly name: string;
  readonly addresses: readonly string[];
  readonly isUp: boolean;
}

export interface Looking {
  readonly dns: Dns;
  readonly thumbprint: string;
  readonly isPublic: boolean;
  readonly machines: readonly Machine[];
  readonly port: number;
  readonly securePort: number;
}

const answerMs = 5_000;
const answerBytesMax = 16_384;
const addressesMax = 32;

function networks(...subnets: readonly string[]): (address: string) => boolean {
  const list = new BlockList();
  const family = (address: string) => (isIP(address) === 6 ? "ipv6" : "ipv4");
  for (const [network = "", bits] of subnets.map((one) => one.split("/")))
    list.addSubnet(network, Number(bits), family(network));
  return (address) => list.check(address, family(address));
}

/** Addresses that are never probed. The link-local ranges include cloud metadata services. */
const isNeverAsked = networks(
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

export function isFit(address: string, isPublic: boolean): boolean {
  return isIP(address) !== 0 && !isNeverAsked(address) && !(isPublic && isPrivate(address));
}

export async function look(host: string, looking: Looking): Promise<Look> {
  const at = async ({ records, failure }: Found): Promise<Look> => {
    const asked = records
      .slice(0, addressesMax)
      .map(async (one) => [one, await ask(one, host, looking)] as const);
    return judge(host, new Map(await Promise.all(asked)), { ...looking, failure });
  };
  const remembered = await looking.dns.addresses(host);
  const first = await at(remembered);
  if (first.obstacle === undefined) return first;
  const [server] = await looking.dns.zoneServers(host);
  const fresh = await server?.addresses(host);
  const isNews =
    fresh !== undefined && fresh.records.length > 0 && String(fresh.records) !== String(remembered.records);
  return isNews ? at(fresh) : first;
}

async function ask(address: string, host: string, looking: Looking): Promise<Answer> {
  const { thumbprint, isPublic, port, securePort } = looking;
  if (!isFit(address, isPublic)) return "unfit";
  const plain = await request(connect({ host: address, port }), host, thumbprint);
  if (plain !== "redirected") return plain;
  // The CA does not verify the certificate here either.
  const socket = connectTls({ host: address, port: securePort, servername: host, rejectUnauthorized: false });
  return (await request(socket, host, thumbprint)) === "ours" ? "ours" : "stranger";
}

function request(socket: Socket, host: string, thumbprint: string): Promise<Answer | "redirected"> {
  const token = randomBytes(24).toString("base64url");
  const path = `${challengePath}${token}`;
  const isRedirect = (text: string): boolean =>
    /^HTTP\/1\.[01] 30[1278]/.test(text) &&
    [`https://${host}${path}`, `https://${host}:443${path}`].includes(
      /^location: *(\S+)\r$/im.exec(text)?.[1] ?? "",
    );
  return new Promise((resolve) => {
    const timer = setTimeout(() => end("silent"), answerMs);
    function end(answer: Answer | "redirected"): void {
      clearTimeout(timer);
      socket.destroy();
      resolve(answer);
    }
    let text = "";
    socket.on("data", (bytes: Buffer) => {
      text += bytes.toString("latin1");
      if (/^HTTP\/1\.[01] 200/.test(text) && text.includes(`${token}.${thumbprint}`)) end("ours");
      else if (isRedirect(text)) end("redirected");
      else if (text.length > answerBytesMax) end("stranger");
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

export function judge(
  host: string,
  answers: ReadonlyMap<string, Answer>,
  {
    machines,
    isPublic,
    failure,
  }: Pick<Looking, "machines" | "isPublic"> & { readonly failure?: string | undefined },
): Look {
  const fit = machines
    .flatMap(({ addresses, isUp }) => (isUp ? addresses : []))
    .filter((one) => isFit(one, isPublic));
  const ours = fit.length > 0 ? few(fit) : "the public addresses of the nodes";
  if (answers.size === 0) {
    const obstacle =
      failure === undefined
        ? { message: `${host} has no address in DNS`, next: `add A or AAAA records for ${ours}` }
        : {
            message: `the DNS lookup of ${host} failed (${failure})`,
            next: "check the DNS zone and the nodes' resolver",
          };
    return { hasAddress: failure !== undefined, obstacle };
  }
  // A dead node's address stays in DNS for a while, and certificates must still be renewed during that time.
  const leadsHere = [...answers.values()].includes("ours");
  const failing = [...answers]
    .filter(([, answer]) => answer !== "ours" && !(leadsHere && answer === "unknown"))
    .map(([address, answer]) => ({
      address,
      answer,
      dead: deadMachineAt(address, answer, leadsHere, machines),
    }));
  const wrong = failing.find(({ dead }) => !leadsHere || dead === undefined);
  if (wrong === undefined) {
    const dead = failing[0]?.dead;
    return dead === undefined ? { hasAddress: true } : { hasAddress: true, deadAddress: dead };
  }
  if (wrong.dead !== undefined) return { hasAddress: true, obstacle: wrong.dead };
  const { address, answer } = wrong;
  const isSix = isIP(address) === 6;
  const place = isSix ? `[${address}]:80` : `${address}:80`;
  const point = `${leadsHere ? "remove that" : "point the"} ${isSix ? "AAAA" : "A"} record${leadsHere ? "" : ` at ${ours}`}`;
  const open = `HTTP-01 validation needs port 80 to be reachable from the Internet: open it, or ${point}`;
  const [what, next] = {
    stranger: [
      `${address} responds for ${host}, but is not part of this fleet`,
      `${point}${leadsHere ? "" : inFront}`,
    ],
    refused: [`${place} refuses connections`, open],
    unfit: [
      `the certificate authority cannot reach the address ${address}`,
      `${point}, or upload a certificate`,
    ],
  }[answer as string] ?? [`${place} does not respond`, open];
  const six = isSix && leadsHere ? ", and the certificate authority tries IPv6 first" : "";
  return {
    hasAddress: true,
    obstacle: { message: `${what}${six} (DNS returns ${few([...answers.keys()])})`, next: String(next) },
  };
}

const inFront = `. A CDN, tunnel or router in front of the fleet must forward ${challengePath}`;

/**
 * Returns a reason if the address may belong to a dead node. A node behind NAT does not know its public
 * address, so an unknown, unresponsive address next to working ones also counts.
 */
function deadMachineAt(
  address: string,
  answer: Answer,
  leadsHere: boolean,
  machines: readonly Machine[],
): CertificateObstacle | undefined {
  const owner = machines.find(({ addresses }) => addresses.includes(address));
  const mayBeHidden = owner === undefined && leadsHere && answer === "silent";
  const dead = machines.find((one) => !one.isUp && (one === owner || mayBeHidden));
  if (dead === undefined) return undefined;
  const whose = mayBeHidden ? "does not respond and may belong" : "belongs";
  return {
    message: `DNS lists ${address}, which ${whose} to the dead node ${dead.name}, and validation fails whenever the certificate authority picks that address`,
    next: `restart ${dead.name}, or remove ${address} from DNS`,
  };
}

function few(addresses: readonly string[]): string {
  const more = addresses.length > 4 ? ` and ${addresses.length - 4} more` : "";
  return `${addresses.slice(0, 4).join(", ")}${more}`;
}
