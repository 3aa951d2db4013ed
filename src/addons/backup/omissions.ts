/** Reads the places that an add-on's backups omit. Only a replica's node knows its unnamed data. */
import type { MusterClient } from "../../client/muster-client.ts";
import { omissionsOf, selectedUsersOf, type Selection } from "../../client/queries/backup-coverage.ts";
import { namedOrMounting } from "../../client/queries/omitted-places.ts";
import { findUnnamedData } from "../../client/queries/unnamed-data.ts";
import type { ProgramProblem } from "../../model/problems/reported-problems.ts";
import { isKnown, type ListedDeployment } from "../../model/deployment/listed-deployment.ts";
import type { DataRef } from "../../model/storage/snapshot.ts";
import type { UnnamedDataHolder } from "../../model/storage/unnamed-data.ts";
import type { Instance } from "../addon.ts";

/** The query goes to each node with a replica, so it is rarer than the rounds. */
const unnamedEveryMs = 300_000;

export class Omissions {
  problems: readonly ProgramProblem[] = [];
  readonly #client: MusterClient;
  readonly #self: Instance;
  readonly #selection: Selection;
  #unnamed: readonly UnnamedDataHolder[] = [];
  #asked: { readonly versions: string; readonly atMs: number } | undefined;

  constructor(client: MusterClient, self: Instance, selection: Selection) {
    this.#client = client;
    this.#self = self;
    this.#selection = selection;
  }

  /** Updates `problems` from the deployments of the add-on's namespace. */
  async update(listed: readonly ListedDeployment[]): Promise<void> {
    const views = selectedUsersOf(listed.filter(isKnown), this.#selection);
    const versions = views.map(({ templateHash, running }) => `${templateHash} ${running > 0}`).join();
    const atMs = performance.now();
    if (this.#asked?.versions !== versions || atMs - this.#asked.atMs >= unnamedEveryMs) {
      this.#unnamed = (await findUnnamedData(this.#client, views)).holders;
      this.#asked = { versions, atMs };
    }
    this.problems = omissionsOf(this.#self, listed.filter(isKnown), this.#selection, this.#unnamed);
  }
}

/** Returns one line for each omitted place. With `data`, only the places of the deployments that use it count. */
export async function omissionLines(
  client: MusterClient,
  { self, values }: { readonly self: Instance; readonly values: Selection },
  data?: DataRef,
): Promise<readonly string[]> {
  const omissions = new Omissions(client, self, values);
  const views = (await client.deployments(self.namespace)).filter(isKnown);
  await omissions.update(data === undefined ? views : namedOrMounting(data, views));
  return omissions.problems.map(({ message, next }) => `${message}; ${next}`);
}
