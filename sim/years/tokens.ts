/** Users who issue tokens that expire, and the check of their validity. */
import type { SimulatedNode } from "../world/world.ts";
import type { Fleet } from "./fleet.ts";
import { day, hour, minute, year } from "./time.ts";

interface Token {
  readonly sha256: string | undefined;
  readonly expiresAt: number;
  /** The nodes that have been seen to reject the token after its expiry. */
  readonly expiredOn: Set<SimulatedNode>;
}

const names = ["ci", "backup", "monitor"];
/** The time that a running agent has to notice an expiry. */
const noticeMs = 2 * minute;

function accepts({ agent }: SimulatedNode, { sha256 }: Token): boolean {
  return agent?.access.current().some(({ token }) => token?.sha256 === sha256) === true;
}

export class Tokens {
  readonly #fleet: Fleet;
  readonly #tokens = new Map<string, Token>();

  constructor(fleet: Fleet) {
    this.#fleet = fleet;
  }

  /** Replaces a token. The fleet must be whole. */
  async work(): Promise<void> {
    const fleet = this.#fleet;
    const [name, node] = [fleet.pick(names), fleet.pick(fleet.mainSide)];
    // The issuer's clock defines the time of the expiry.
    if (node.skewMs !== 0) return;
    const ttlMs = fleet.pick([hour, day, 30 * day, 2 * year]);
    const expiresAt = fleet.now + ttlMs;
    this.#tokens.delete(name);
    fleet.world.trace(`user on ${node.name}: issue the token ${name} for ${ttlMs}`);
    await fleet.eventually(async () => {
      const added = await fleet.ask(node, (agent) =>
        agent.access.add({ name, role: "viewer", token: true, ttlMs }, { by: "root" }),
      );
      if (!added.ok) return `Y4: a whole fleet refuses the token ${name}: ${added.error.message}`;
      this.#tokens.set(name, { sha256: added.value.grant?.token?.sha256, expiresAt, expiredOn: new Set() });
      return undefined;
    });
  }

  /** Checks that no node accepts a token again, whatever its clock says. */
  check(): void {
    const fleet = this.#fleet;
    for (const [name, token] of this.#tokens)
      for (const node of fleet.world.live) {
        const isOver = node.skewMs === 0 && fleet.now > token.expiresAt + noticeMs;
        if (accepts(node, token) && (isOver || token.expiredOn.has(node))) {
          fleet.fail(`Y6: ${node.name} accepts the expired token ${name}`);
          this.#tokens.delete(name);
          break;
        }
        if (isOver && node.agent?.access.hasCaughtUp() === true) token.expiredOn.add(node);
      }
  }

  /** Checks that a whole fleet with right clocks accepts the tokens that have not expired. */
  async audit(): Promise<void> {
    const fleet = this.#fleet;
    for (const [name, token] of this.#tokens) {
      const isValid = await fleet.eventually(() => {
        const node = fleet.members.find((one) => !accepts(one, token));
        if (node === undefined || fleet.now >= token.expiresAt) return undefined;
        return `Y6: ${node.name} rejects the token ${name} before its expiry`;
      });
      if (!isValid) this.#tokens.delete(name);
    }
  }
}
