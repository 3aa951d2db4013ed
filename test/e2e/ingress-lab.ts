/**
 * A simulated Internet for ingress tests, on a lab's switch: a registry with HAProxy, DNS, a certificate
 * authority (Pebble) and clients. The switch has no uplink, so no traffic reaches another host.
 */
import { mkdir } from "node:fs/promises";
import { join } from "node:path";
import { defined } from "../../src/model/assert.ts";
import { machineAddress4, switchAddress4 } from "../../src/lab/switch.ts";
import { notYet, waitFor } from "../wait-for.ts";
import { binaryPath, missingTools, mustRun, run, type Ran } from "./binary.ts";
import { pushExampleImages } from "./example-images.ts";
import { Fleet, type FleetOptions } from "./fleet.ts";

const programs = ["haproxy", "pebble", "pebble-challtestsrv", "openssl", "curl"];
const dnsControl = `${switchAddress4}:8055`;
const authorityControl = `${switchAddress4}:15000`;

export const authorityUrl = `https://${switchAddress4}:14000/dir`;

/** Returns the missing prerequisites of these tests. */
export function missingForIngress(): readonly string[] {
  return [...missingTools(), ...programs.filter((program) => Bun.which(program) === null)];
}

export function addressOf(machine: string): string {
  return machineAddress4(Number(machine.slice(1)));
}

/**
 * Debian's HAProxy with the user, directory, stop signal and command of the official image
 * (docker-library/haproxy). As in that image, the entrypoint passes options to HAProxy and adds `-W -db`.
 */
const proxyImage = {
  programs: { haproxy: "haproxy" },
  scripts: {
    "docker-entrypoint.sh": `case "$1" in
  haproxy) shift; exec haproxy -W -db "$@" ;;
  -*) exec haproxy -W -db "$@" ;;
  *) exec "$@" ;;
esac`,
  },
  directories: { "var/lib/haproxy": 99, "usr/local/etc/haproxy": 0 },
  settings: [
    ...[
      "user=haproxy",
      "workingdir=/var/lib/haproxy",
      "stopsignal=SIGUSR1",
      "entrypoint=docker-entrypoint.sh",
    ],
    ...["cmd=haproxy", "cmd=-f", "cmd=/usr/local/etc/haproxy/haproxy.cfg"],
  ],
};

export interface AuthorityOptions {
  /** The lifetime of a certificate. Default: 90 days. */
  readonly lifeSeconds?: number;
}

export class IngressLab {
  readonly fleet: Fleet;
  readonly #directory: string;
  readonly #servers: Bun.Subprocess[] = [];

  private constructor(fleet: Fleet) {
    this.fleet = fleet;
    this.#directory = join(fleet.directory, "internet");
  }

  /** Starts a lab whose machines use the switch's DNS server. Call `pushProxy` to add the image. */
  static async up(
    subject: string,
    machines: number,
    options: AuthorityOptions & FleetOptions = {},
  ): Promise<IngressLab> {
    const fleet = await Fleet.up(subject, machines, options);
    const lab = new IngressLab(fleet);
    try {
      await mkdir(lab.#directory);
      await Bun.write(lab.#file("resolv.conf"), `nameserver ${switchAddress4}\n`);
      await Promise.all(fleet.machines.map((machine) => lab.#resolveAtSwitch(machine)));
      await Promise.all([lab.#startDns(), lab.#startAuthority(options)]);
      return lab;
    } catch (error) {
      await lab.down();
      throw error;
    }
  }

  async down(): Promise<void> {
    for (const server of this.#servers) server.kill("SIGKILL");
    await Promise.all(this.#servers.map((server) => server.exited));
    await this.fleet.down();
  }

  /** The PEM file by which a client trusts `authorityUrl`. */
  get authorityCaFile(): string {
    return this.#file("authority.pem");
  }

  /** The parameters of `muster add ingress` that select Pebble as the CA. */
  get authorityParameters(): readonly string[] {
    return [`authority=${authorityUrl}`, `authority-ca=@${this.authorityCaFile}`];
  }

  /** The root certificate, in PEM, with which a client trusts the issued certificates. */
  get rootFile(): string {
    return this.#file("root.pem");
  }

  /**
   * Pushes HAProxy under a tag of docker.io's `haproxy`. The default is the tag that `muster add ingress`
   * uses.
   */
  async pushProxy(tag?: string): Promise<void> {
    await pushExampleImages(this.fleet, {
      [`library/haproxy:${tag ?? (await defaultProxyTag())}`]: proxyImage,
    });
  }

  /** Applies a manifest, and waits until it runs. */
  async apply(manifest: object, machine = "n1"): Promise<void> {
    const words = ["apply", "--wait", "--timeout", "2m", "-f", "-"];
    const { code, out, errors } = await this.fleet.withInput(machine, JSON.stringify(manifest), ...words);
    if (code !== 0) throw new Error(`apply: exit code ${code}\n${out}${errors}`);
  }

  /** Replaces a name's A records with the addresses of these machines, in this order. */
  async point(host: string, machines: readonly string[] = this.fleet.machines): Promise<void> {
    await this.#configureDns("clear-a", { host });
    if (machines.length > 0) await this.#configureDns("add-a", { host, addresses: machines.map(addressOf) });
  }

  /** Powers a machine on and configures its resolver. */
  async start(machine: string): Promise<void> {
    await this.fleet.lab("start", machine);
    await this.#resolveAtSwitch(machine);
  }

  /** Returns a command that runs a program as an external client: on the switch, with its DNS. */
  asClient(...words: readonly string[]): readonly string[] {
    const script = 'mount --bind "$0" /etc/resolv.conf && exec "$@"';
    return this.#onSwitch("unshare", "--mount", "sh", "-c", script, this.#file("resolv.conf"), ...words);
  }

  /** Runs curl as an external client that trusts only the CA's root. */
  curl(...args: readonly string[]): Promise<Ran> {
    return run(this.asClient(...curl, "--cacert", this.rootFile, ...args));
  }

  /** Like `curl`, but sends an HTTPS request to one machine regardless of DNS. */
  curlAt(machine: string, url: string, ...args: readonly string[]): Promise<Ran> {
    return this.curl("--connect-to", `::${addressOf(machine)}:`, ...args, url);
  }

  /**
   * Returns the serial number of the certificate that a machine serves, or undefined if clients do not trust
   * it.
   */
  async serialAt(machine: string, host: string): Promise<string | undefined> {
    const { code, out } = await this.curlAt(machine, `https://${host}/`, "--write-out", "%{certs}");
    return code === 0 ? /Serial Number:(\S+)/.exec(out)?.[1] : undefined;
  }

  /**
   * Waits until these machines serve the same trusted certificate, other than `former`. Returns its serial
   * number.
   */
  async untilServed(host: string, machines = this.fleet.machines, former?: string): Promise<string> {
    let serials: readonly (string | undefined)[] = [];
    await waitFor(`${machines.join(", ")} serve a new certificate of ${host}`, async () => {
      serials = await Promise.all(machines.map((machine) => this.serialAt(machine, host)));
      if (serials.every((one) => one !== undefined && one !== former && one === serials[0])) return true;
      return notYet(serials.join());
    }).catch(async (error: unknown) => {
      const { out, errors } = await this.fleet.on(machines[0] ?? "n1", "entrance");
      throw new Error(`${String(error)}\n${out}${errors}`);
    });
    return defined(serials[0], "a serial number");
  }

  /** Returns the machine whose ingress controller holds the lock for ACME orders. */
  async orderer(): Promise<string> {
    const { machines } = await this.fleet.json<{
      machines: readonly { node: string; isOrdering?: boolean }[];
    }>("n1", "entrance");
    return defined(machines.find(({ isOrdering }) => isOrdering)?.node, "a machine that orders");
  }

  /** Returns counts of the CA's activity, from its log. */
  async authorityCounts(): Promise<Readonly<Record<"orders" | "proofs" | "certificates", number>>> {
    const log = await Bun.file(this.#file("pebble.log")).text();
    return {
      orders: log.match(/Added order /g)?.length ?? 0,
      proofs: log.match(/Starting \d+ validations/g)?.length ?? 0,
      certificates: log.match(/Issued certificate serial/g)?.length ?? 0,
    };
  }

  #file(name: string): string {
    return join(this.#directory, name);
  }

  #onSwitch(...words: readonly string[]): readonly string[] {
    return ["nsenter", `--net=/run/netns/muster-${this.fleet.name}-sw`, "--", ...words];
  }

  /** The mount is in the machine's own namespace, and is lost when it powers off. */
  async #resolveAtSwitch(machine: string): Promise<void> {
    await this.fleet.lab(
      "exec",
      machine,
      "--",
      "mount",
      "--bind",
      this.#file("resolv.conf"),
      "/etc/resolv.conf",
    );
  }

  #serve(words: readonly string[], env: Readonly<Record<string, string>> = {}): void {
    const log = Bun.file(this.#file(`${words[0]}.log`));
    this.#servers.push(
      Bun.spawn([...this.#onSwitch(...words)], {
        env: { ...process.env, ...env },
        stdio: ["ignore", log, "ignore"],
      }),
    );
  }

  #configureDns(what: string, body: object): Promise<string> {
    const url = `http://${dnsControl}/${what}`;
    return mustRun(this.#onSwitch(...curl, "--fail", "--data", JSON.stringify(body), url));
  }

  /** Starts the DNS server. It has no records until `point` is called, and responds to no challenges. */
  async #startDns(): Promise<void> {
    const off = ["defaultIPv4", "defaultIPv6", "http01", "https01", "tlsalpn01"].map((flag) => `-${flag}=`);
    this.#serve(["pebble-challtestsrv", `-dns01=${switchAddress4}:53`, `-management=${dnsControl}`, ...off]);
    await waitFor("DNS listens", () =>
      this.#configureDns("clear-a", { host: "example.org" }).then(
        () => true,
        (error: unknown) => notYet(String(error)),
      ),
    );
  }

  async #startAuthority({ lifeSeconds = 90 * 86_400 }: AuthorityOptions): Promise<void> {
    const config = this.#file("pebble.json");
    const pair = this.#file("authority.key");
    await Bun.write(pair, await selfSigned(`IP:${switchAddress4}`));
    await mustRun(["openssl", "x509", "-in", pair, "-out", this.authorityCaFile]);
    const pebble = {
      ...{ listenAddress: new URL(authorityUrl).host, managementListenAddress: authorityControl },
      ...{ certificate: this.authorityCaFile, privateKey: pair, httpPort: 80, tlsPort: 443 },
      certificateValidityPeriod: lifeSeconds,
    };
    await Bun.write(config, JSON.stringify({ pebble }));
    this.#serve(["pebble", "-config", config, "-dnsserver", `${switchAddress4}:53`], {
      PEBBLE_VA_NOSLEEP: "1",
      PEBBLE_WFE_NONCEREJECT: "0",
      // Every order is validated again.
      PEBBLE_AUTHZREUSE: "0",
    });
    const fetchRoot = ["--fail", "--cacert", this.authorityCaFile, "--output", this.rootFile];
    await waitFor("the authority listens", async () => {
      const got = await run(this.#onSwitch(...curl, ...fetchRoot, `https://${authorityControl}/roots/0`));
      return got.code === 0 || notYet(got.errors);
    });
  }
}

const curl = ["curl", "--silent", "--show-error", "--noproxy", "*", "--max-time", "10"];

export async function defaultProxyTag(program = binaryPath): Promise<string> {
  const manifest = await mustRun([program, "add", "entrance", "mail=ann@example.org", "--manifest"]);
  return defined(
    /\bhaproxy:(\d[\w.-]*)/.exec(manifest)?.[1],
    "the tag of HAProxy in the entrance's manifest",
  );
}

/** Returns a key and its certificate in PEM, for a name such as `DNS:mail.example.org`. */
export function selfSigned(name: string): Promise<string> {
  return mustRun([
    ...["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"],
    ...["-subj", "/CN=lab", "-addext", `subjectAltName=${name}`, "-days", "2", "-keyout", "-"],
  ]);
}

/** Returns the manifest of a manually configured HAProxy, with the certificate `/tls.pem`. */
export function proxyByHand(tag: string, config: string, pem: string): object {
  const defaults = "defaults\n mode http\n timeout connect 2s\n timeout client 60s\n timeout server 60s\n";
  return {
    image: `haproxy:${tag}`,
    files: [
      { path: "/usr/local/etc/haproxy/haproxy.cfg", content: `${defaults}${config}\n` },
      { path: "/tls.pem", content: pem },
    ],
  };
}
