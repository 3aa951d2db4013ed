import { MemoryNameServer, MemoryDnsQueries } from "../../src/adapters/names/memory-name-server.ts";
import { responseWith, hostResolverAddress, runNameServerSuite } from "./name-server-suite.ts";

runNameServerSuite("memory", async () => {
  const questions = new MemoryDnsQueries();
  const outside = async (packet: Uint8Array) => responseWith(packet, hostResolverAddress);
  const reopen = () => new MemoryNameServer({ questions, outside });
  const address = "10.208.4.10";
  return {
    server: reopen(),
    reopen,
    address,
    query: async (packet, isStream) => questions.query({ packet, from: address, isStream }),
    dispose: async () => {},
  };
});
