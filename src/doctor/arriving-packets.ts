/**
 * Whether a firewall of this machine lets packets for a port in, read from the JSON of `nft -j list ruleset`. Pure.
 *
 * A packet has to pass every base chain where it arrives. What hangs on conditions that are not judged here, such as who sends, counts
 * when it lets the packet in and not when it drops it: whoever wrote that had something in mind.
 */
export interface Arrival {
  readonly protocol: "tcp" | "udp";
  readonly port: number;
  /** The kernel keeps no connection for it: rules for answers do not let it in. */
  readonly isUntracked: boolean;
}

type Verdict = "accept" | "drop";
type Fields = Readonly<Record<string, unknown>>;

interface Chain {
  readonly place: string;
  readonly isBase: boolean;
  readonly isDropping: boolean;
  readonly rules: (readonly Fields[])[];
}

interface Walk {
  readonly arrival: Arrival;
  readonly chains: ReadonlyMap<string, Chain>;
  readonly sets: ReadonlyMap<string, readonly unknown[]>;
  /** Family and table, with a blank behind. */
  readonly table: string;
}

/** The kernel refuses deeper ones. */
const depthMax = 16;
const hooks = ["prerouting", "input"];
const families = ["inet", "ip", "ip6"];

/** Chains that stop it, as `inet filter input`. Tables whose names begin with `ours` are not looked at. */
export function chainsThatStop(ruleset: unknown, arrival: Arrival, ours: string): readonly string[] {
  const chains = new Map<string, Chain>();
  const sets = new Map<string, readonly unknown[]>();
  for (const entry of listIn(fieldsOf(ruleset)["nftables"])) {
    const { chain, rule, set } = fieldsOf(entry);
    const of = fieldsOf(chain ?? rule ?? set);
    const { family, table, name, type, hook, policy } = of;
    if (!families.includes(String(family)) || String(table).startsWith(ours)) continue;
    const place = `${String(family)} ${String(table)} `;
    if (set !== undefined) sets.set(place + String(name), listIn(of["elem"]));
    if (chain !== undefined)
      chains.set(place + String(name), {
        place: place + String(name),
        isBase: type === "filter" && hooks.includes(String(hook)),
        isDropping: policy === "drop",
        rules: [],
      });
    if (rule !== undefined)
      chains.get(place + String(of["chain"]))?.rules.push(listIn(of["expr"]).map(fieldsOf));
  }
  return [...chains.values()]
    .filter(({ place, isBase, isDropping }) => {
      if (!isBase) return false;
      const walk = { arrival, chains, sets, table: place.replace(/\S+$/, "") };
      return (endIn(place, walk, 0) ?? (isDropping ? "drop" : "accept")) === "drop";
    })
    .map(({ place }) => place);
}

/** What becomes of the packet in a chain; undefined: it comes to its end. */
function endIn(place: string, walk: Walk, depth: number): Verdict | undefined {
  if (depth > depthMax) return undefined;
  let mayHaveLeft = false;
  for (const rule of walk.chains.get(place)?.rules ?? []) {
    let isSure = true;
    for (const statement of rule) {
      const isMet = conditionOf(statement, rule, walk);
      if (isMet === false) break;
      isSure &&= isMet === true;
      const verdict = verdictOf(statement, walk);
      if (verdict === undefined) continue;
      if ("return" in verdict) {
        if (isSure) return undefined;
        mayHaveLeft = true;
        break;
      }
      const target = fieldsOf(verdict["jump"] ?? verdict["goto"])["target"];
      const end =
        target === undefined
          ? "accept" in verdict
            ? "accept"
            : "drop"
          : endIn(walk.table + String(target), walk, depth + 1);
      if (end === "accept" || (end === "drop" && isSure && !mayHaveLeft)) return end;
      if ("goto" in verdict && isSure) return undefined;
      break;
    }
  }
  return undefined;
}

/** Whether a statement of a rule lets the packet go on to the next one; undefined when that is not judged. */
function conditionOf(statement: Fields, rule: readonly Fields[], walk: Walk): boolean | undefined {
  const { match, xt, limit, vmap } = statement;
  if (limit !== undefined) return undefined;
  if (xt !== undefined) {
    const { type, name } = fieldsOf(xt);
    if (type === "target") return true;
    // Without a port beside it, iptables' word for the state of connections lets answers in.
    const isForAnswers = name === "conntrack" || name === "state";
    return isForAnswers && !rule.some((one) => isPort(fieldsOf(one["match"])["left"])) ? false : undefined;
  }
  if (vmap !== undefined) return entryOf(vmap, walk) !== undefined;
  if (match === undefined) return true;
  const { op, left, right } = fieldsOf(match);
  const found = isAmong(left, right, walk);
  return op === "!=" && found !== undefined ? !found : found;
}

function verdictOf(statement: Fields, walk: Walk): Fields | undefined {
  const of = statement["vmap"] === undefined ? statement : fieldsOf(entryOf(statement["vmap"], walk));
  if ("reject" in of || fieldsOf(of["xt"])["name"] === "REJECT") return { drop: null };
  return ["accept", "drop", "return", "jump", "goto"].some((word) => word in of) ? of : undefined;
}

/** Where a map leads the packet; undefined: to the next rule. */
function entryOf(vmap: unknown, walk: Walk): unknown {
  const { key, data } = fieldsOf(vmap);
  const entries = listIn(fieldsOf(data)["set"]).map(listIn);
  return entries.find(([value]) => isAmong(key, value, walk) === true)?.[1];
}

/** Whether what the packet has in a place is one of the values; undefined when that is not judged. */
function isAmong(left: unknown, right: unknown, walk: Walk): boolean | undefined {
  const { arrival } = walk;
  const { meta, payload, ct } = fieldsOf(left);
  const { protocol, field } = fieldsOf(payload);
  if (isPort(left)) {
    if (protocol !== "th" && protocol !== arrival.protocol) return false;
    return hasPort(right, walk);
  }
  if (["tcp", "udp", "icmp", "icmpv6"].includes(String(protocol)) && protocol !== arrival.protocol)
    return false;
  const key = fieldsOf(meta)["key"];
  if (key === "l4proto" || (payload !== undefined && (field === "protocol" || field === "nexthdr")))
    return valuesOf(right).includes(arrival.protocol);
  // It comes from another machine.
  if (key === "iif" || key === "iifname")
    return valuesOf(right).every((name) => name === "lo") ? false : undefined;
  if (fieldsOf(ct)["key"] === "state")
    return valuesOf(right).includes(arrival.isUntracked ? "untracked" : "new");
  return undefined;
}

function isPort(left: unknown): boolean {
  return fieldsOf(fieldsOf(left)["payload"])["field"] === "dport";
}

function hasPort(right: unknown, { arrival: { port }, sets, table }: Walk): boolean | undefined {
  const values =
    typeof right === "string" && right.startsWith("@") ? sets.get(table + right.slice(1)) : valuesOf(right);
  return values?.some((value) => {
    const { range, elem } = fieldsOf(value);
    const [from, to] =
      range === undefined ? [elem === undefined ? value : fieldsOf(elem)["val"]] : listIn(range);
    return Number(from) <= port && port <= Number(to ?? from);
  });
}

function valuesOf(right: unknown): readonly unknown[] {
  const { set } = fieldsOf(right);
  if (set !== undefined) return listIn(set);
  return Array.isArray(right) ? right : [right];
}

function listIn(value: unknown): readonly unknown[] {
  return Array.isArray(value) ? value : [];
}

function fieldsOf(value: unknown): Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value) ? { ...value } : {};
}
