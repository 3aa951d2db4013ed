/** The entry point of `internal-registry`, for running from source. */
import { registryMain } from "../../src/adapters/images/registry/registry-child.ts";

process.exit(await registryMain(process.argv.slice(2)));
