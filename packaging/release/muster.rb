# The Homebrew formula of Muster's client. Copy it to Formula/muster.rb in a tap.
class Muster < Formula
  desc "Client of a container orchestrator without a control plane"
  homepage "@homepage@"
  url "@url@/muster-darwin-arm64", using: :nounzip
  version "@version@"
  sha256 "@darwin-arm64.digest@"
  license "Apache-2.0"

  depends_on arch: :arm64
  depends_on macos: :ventura

  def install
    # A download has no execute permission, and the completions come from running the binary.
    chmod 0755, "muster-darwin-arm64"
    bin.install "muster-darwin-arm64" => "muster"
    generate_completions_from_executable(bin/"muster", "completion")
  end

  test do
    assert_match version.to_s, shell_output("#{bin}/muster --version")
  end
end
