/** A registry client inside the test process. It unpacks nothing and does not need root. */
import { DockerCredentials } from "../../src/adapters/images/registry/credentials.ts";
import { RegistryCertificates } from "../../src/adapters/images/registry/registry-certificates.ts";
import { RegistryClient } from "../../src/adapters/images/registry/registry-client.ts";
import { RegistryHttp, type RegistryHttpOptions } from "../../src/adapters/images/registry/registry-http.ts";
import { RegistryPush } from "../../src/adapters/images/registry/registry-push.ts";
import { RegistrySession } from "../../src/adapters/images/registry/registry-session.ts";
import { SystemClock } from "../../src/adapters/system/system-clock.ts";
import { SystemEntropy } from "../../src/adapters/system/system-entropy.ts";

export interface RegistryClientOptions extends Partial<RegistryHttpOptions> {
  /** Docker's config.json. */
  readonly credentialsPath?: string;
  readonly chunkBytes?: number;
}

export interface RegistrySpeaker {
  readonly http: RegistryHttp;
  readonly session: RegistrySession;
  readonly client: RegistryClient;
  readonly pusher: RegistryPush;
}

export function openRegistryClient(options: RegistryClientOptions = {}): RegistrySpeaker {
  const ports = { clock: new SystemClock(), entropy: new SystemEntropy() };
  const certificates = new RegistryCertificates({ directory: undefined, systemBundles: [] });
  const http = new RegistryHttp(
    { ...ports, certificates },
    {
      plainHttpRegistries: [],
      stallTimeoutMs: 30_000,
      attemptsMax: 2,
      backoffBaseMs: 10,
      backoffMaxMs: 10,
      ...options,
    },
  );
  const credentials = new DockerCredentials({ log: { warn: () => {} } }, options.credentialsPath);
  const session = new RegistrySession({ http, credentials });
  const pusher = new RegistryPush(
    { session },
    { parallelUploads: 2, chunkBytes: options.chunkBytes ?? 16 * 1024 * 1024 },
  );
  return { http, session, client: new RegistryClient({ session }), pusher };
}
