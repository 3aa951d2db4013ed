/**
 * The binding of a context (a named list of remote machines) to the fleet of the first machine that
 * responded. The binding keeps a command from failing over to a machine of another fleet.
 */
import { readFileSync, rmSync } from "node:fs";
import type { Problem } from "../../model/problems/problem.ts";
import type { Forwarding } from "../../client/ssh/forwarding.ts";
import type { CliContext } from "../terminal/console.ts";
import { replaceFile, userFile } from "./contexts-file.ts";

export class ContextFleet {
  readonly #name: string;
  /**
   * The state file that stores the fleet's ID. The ID is not in contexts.yaml, because users edit
   * contexts.yaml, and a command such as `ps` must not modify a user's file.
   */
  readonly #path: string | undefined;
  #fleet: string | undefined;

  constructor(env: CliContext["env"], name: string) {
    this.#name = name;
    this.#path = userFile(env, "state", `fleets/${name}`);
  }

  /** Returns why the machine cannot be used, or undefined if it belongs to the context's fleet. */
  refusalOf({ host, fleet }: Pick<Forwarding, "host" | "fleet">): Problem | undefined {
    if (fleet === undefined)
      return {
        code: "unreachable",
        message: `the agent on ${host} did not report its fleet`,
        next: `run muster status with --host ${host} to see why`,
      };
    this.#fleet ??= this.#read() ?? this.#keep(fleet);
    if (fleet === this.#fleet) return undefined;
    return {
      code: "unreachable",
      message: `${host} belongs to the fleet ${fleet}, but the context ${this.#name} is for ${this.#fleet}`,
      next: `redefine the context with machines of one fleet: muster context add ${this.#name} HOST... --force`,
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
      // If the home directory is read-only, the fleet's ID is not saved, but still applies for the rest of
      // this command.
    }
    return fleet;
  }
}
