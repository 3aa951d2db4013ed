/**
 * Prints a registry's digest for a reference. It runs as a separate process because proxy variables are read
 * at startup.
 */
import { parseReference } from "../../src/adapters/images/oci/reference.ts";
import { openRegistryClient } from "./registry-client.ts";

const reference = parseReference(process.argv[2] ?? "");
console.log(await openRegistryClient().client.digestOf(reference, new AbortController().signal));
