/** The expected result for each kind of client at each listener. The table uses none of the product's functions. */

/** `closed` is a refusal or silence, for a port on which nothing listens for this client. A firewall drops such packets. */
export type Outcome = "open" | "refused" | "closed";

const columns = [
  "public",
  "private",
  "machine",
  "itself",
  "replica",
  "replicaOwn",
  "reaching",
  "reachingOwn",
] as const;

/**
 * - `public`, `private`: a client outside the fleet, by its source address
 * - `machine`: a host process on another machine of the fleet, whichever address it has
 * - `itself`: a host process on the machine that has the destination address
 * - `replica`, `replicaOwn`: a replica without `reach`, on another machine or on the destination
 * - `reaching`, `reachingOwn`: a replica with `reach: [machines]`, on another machine or on the destination
 */
export type Client = (typeof columns)[number];

// prettier-ignore
const table = {
  //          public     private    machine    itself     replica    replicaOwn reaching   reachingOwn
  public:   ["open",    "open",    "open",    "open",    "open",    "open",    "open",    "open"],
  // Only the node that chose the number of a public `auto` port knows it.
  auto:     ["open",    "open",    "open",    "open",    "refused", "open",    "open",    "open"],
  private:  ["refused", "open",    "open",    "open",    "refused", "refused", "open",    "open"],
  loopback: ["closed",  "closed",  "closed",  "open",    "refused", "refused", "closed",  "closed"],
  process:  ["open",    "open",    "open",    "open",    "refused", "refused", "open",    "open"],
  agent:    ["open",    "open",    "open",    "open",    "refused", "refused", "open",    "refused"],
  nothing:  ["closed",  "closed",  "closed",  "closed",  "closed",  "closed",  "closed",  "closed"],
} as const satisfies Record<string, readonly Outcome[]>;

export type Access = keyof typeof table;

export function expectedOutcome(access: Access, client: Client): Outcome {
  return table[access][columns.indexOf(client)] ?? "closed";
}

export const protocols = ["tcp", "udp"] as const;
export type Protocol = (typeof protocols)[number];

export interface Listener {
  /** The port's declaration, for the report. */
  readonly form: string;
  /** The server's reply. Without one, the server is the agent, and a TCP connection counts as open. */
  readonly server?: string;
  readonly port: number;
  /** The access at the addresses of n1, which runs the replica. */
  readonly here: Access;
  /** The access at the addresses of the other machines. */
  readonly elsewhere: Access;
  /** The only addresses on which the port is published. */
  readonly only?: readonly string[];
  /** By default the listener has both protocols. */
  readonly protocol?: Protocol;
}

export const addresses = {
  n1: ["10.99.0.1", "fd99::1:1"],
  n2: ["10.99.0.2", "fd99::1:2"],
  /** This machine has only public addresses. */
  n3: ["203.0.113.3", "2001:db8:3::3"],
  /** n2 has the floating IPs. */
  floating: ["10.99.7.7", "fd99::ff"],
} as const;

export function row(server: string, form: string, port: number, here: Access, elsewhere = here): Listener {
  return { server, form, port, here, elsewhere };
}

export const hostProcess = row("process", "a host process", 9100, "process");

/** `auto` returns the number that the node chose for a container port. */
export function listenersOf(auto: (port: number, protocol: Protocol) => number): readonly Listener[] {
  return [
    row("balanced", "5000:7", 5000, "private"),
    row("balanced", "80:7", 80, "public"),
    row("balanced", "443:7", 443, "public"),
    row("balanced", "0.0.0.0:5001:7", 5001, "public"),
    row("balanced", "[::]:5002:7", 5002, "public"),
    row("balanced", "private:5003:7", 5003, "private"),
    row("balanced", "public: true", 5004, "public"),
    row("balanced", "public: false", 5005, "private"),
    row("balanced", "127.0.0.1:5006:7", 5006, "loopback"),
    // A private port whose container port has the number of a public port.
    row("balanced", "5007:80", 5007, "private"),
    { ...row("bound", "an address of n1", 5010, "public"), only: addresses.n1 },
    { ...row("bound", "an address of n3", 5011, "public"), only: addresses.n3 },
    { ...row("bound", "the floating IP", 5012, "public"), only: addresses.floating },
    ...protocols.flatMap((protocol) => [
      { ...row("local", "auto:8", auto(8, protocol), "private", "nothing"), protocol },
      { ...row("local", "0.0.0.0:auto:9", auto(9, protocol), "auto", "nothing"), protocol },
    ]),
    row("local", "direct", 5020, "private", "nothing"),
    row("local", "direct and public", 5021, "public", "nothing"),
    row("host", "network: host, 5030:5030", 5030, "private"),
    row("host", "network: host, 0.0.0.0:5031:5031", 5031, "public"),
    row("pod", "NodePort", 30040, "private"),
    row("pod", "LoadBalancer", 5041, "public"),
    hostProcess,
    { form: "the agent", port: 7440, here: "agent", elsewhere: "agent", protocol: "tcp" },
    { form: "the agent's metrics", port: 9440, here: "process", elsewhere: "process", protocol: "tcp" },
  ];
}
