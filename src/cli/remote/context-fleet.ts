/** The fleet that a context is for: that of the first machine that ever answered. A command must not move on to another one. */
import { readFileSync, rmSync } from "node:fs";
import type { Problem } from "../../model/problem.ts";
import type { Forwarding } from "../../client/ssh/forwarding.ts";
import type { CliContext } from "../terminal/console.ts";
import { replaceFile, userFile } from "./contexts-file.ts";

export class ContextFleet {
  readonly #name: string;
  /** Not in the file of contexts: that one is the user's, and a command such as `ps` leaves it alone. */
  readonly #path: string | undefined;
  #fleet: string | undefined;

  constructor(env: CliContext["env"], name: string) {
    this.#name = name;
    this.#path = userFile(env, "state", `fleets/${name}`);
  }

  /** Undefined for a machine of the context's fleet. */
  refusalOf({ host, fleet }: Pick<Forwarding, "host" | "fleet">): Problem | undefined {
    if (fleet === undefined)
      return {
        code: "unreachable",
        message: `the agent on ${host} does not tell its fleet`,
        next: `muster status with --host ${host} says why`,
      };
    this.#fleet ??= this.#read() ?? this.#keep(fleet);
    if (fleet === this.#fleet) return undefined;
    return {
      code: "unreachable",
      message: `${host} is of the fleet ${fleet}, and the context ${this.#name} is for ${this.#fleet}`,
      next: `name the machines of one fleet anew: muster context add ${this.#name} HOST... --force`,
    };
  }

  forget(): void {
    if (this.#path !== undefined && this.#read() !== undefined) rmSync(this.#path, { force: true });
  }

  #read(): string | undefined {
    try {
      return readFileSync(this.#path ?? "", "utf8").trim() || undefined;
    } catch {
      return undefined;
    }
  }

  #keep(fleet: string): string {
    try {
      if (this.#path !== undefined) replaceFile(this.#path, `${fleet}\n`);
    } catch {
      // With a home that takes no writes, each command still keeps to one fleet.
    }
    return fleet;
  }
}
