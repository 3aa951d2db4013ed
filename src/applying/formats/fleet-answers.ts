/** The Compose reader is synchronous, so one pass collects its questions about the fleet, and the next gets answers. */
import type { MusterClient } from "../../client/muster-client.ts";
import { readAll } from "../../client/queries/known-views.ts";
import {
  emptyFleet,
  type Deployed,
  type FleetData,
  type Stored,
} from "../../manifest/compose/volumes/fleet-data.ts";
import { isKnown } from "../../model/deployment/listed-deployment.ts";
import { formatUnreached } from "../../model/fleet/listing.ts";
import { countsAsEditor } from "../../model/permissions/caller.ts";
import type { Key } from "../declared.ts";
import { activeView } from "../releases/progress.ts";

export class FleetAnswers implements FleetData {
  readonly #isDeployed = new Map<string, boolean>();
  #deployed: Deployed | undefined;
  #stored: Stored | undefined;
  /** The requests for the questions of the last pass, by subject. */
  readonly #open = new Map<string, (client: MusterClient) => Promise<unknown>>();

  isDeployed(key: Key): boolean {
    const known = this.#isDeployed.get(key.name);
    if (known === undefined)
      this.#open.set(`/${key.name}`, async (client) =>
        this.#isDeployed.set(key.name, (await activeView(client, key)) !== undefined),
      );
    return known ?? false;
  }

  deployed(namespace: string): Deployed {
    if (this.#deployed === undefined)
      this.#open.set("deployed", async (client) => (this.#deployed = await readDeployed(client, namespace)));
    return this.#deployed ?? emptyFleet.deployed(namespace);
  }

  stored(namespace: string): Stored {
    // The listing asks every node, and the deployments usually make it unnecessary.
    if (this.#stored === undefined && this.#deployed !== undefined)
      this.#open.set("stored", async (client) => (this.#stored = await readStored(client, namespace)));
    return this.#stored ?? emptyFleet.stored(namespace);
  }

  /** Answers the open questions. Returns false if there were none. */
  async fetch(connect: () => MusterClient): Promise<boolean> {
    const requests = [...this.#open.values()];
    this.#open.clear();
    for (const request of requests) await request(connect());
    return requests.length > 0;
  }
}

async function readDeployed(client: MusterClient, namespace: string): Promise<Deployed> {
  const [listed, { role }] = await Promise.all([readAll(() => client.deployments(namespace)), client.self()]);
  const active = listed.filter(({ status }) => status === "active");
  return {
    specs: active.filter(isKnown).map(({ spec }) => spec),
    unknown: active.filter((one) => !isKnown(one)).map(({ name }) => name),
    isEditor: countsAsEditor({ role }),
  };
}

async function readStored(client: MusterClient, namespace: string): Promise<Stored> {
  const { nodes, unreachable, coverage = 1 } = await client.allVolumes();
  return {
    volumes: nodes.flatMap(({ volumes }) => volumes).filter((one) => one.namespace === namespace),
    unreachable: coverage < 1 ? [...unreachable, formatUnreached(coverage)] : unreachable,
  };
}
