//! Signature verification with ring, for `jsonwebtoken`. Only public-key algorithms are supported, so a token cannot
//! pass a public key off as an HMAC secret (RFC 8725 2.1).

use jsonwebtoken::{
    Algorithm, DecodingKey, DecodingKeyKind,
    crypto::{CryptoProvider, JwtVerifier, KeyUtils},
    errors::{ErrorKind, Result},
    signature::{Error as SignatureError, Verifier},
};
use ring::signature::{
    self, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey, VerificationAlgorithm,
};

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: verifier,
    // For creating JWKs and their thumbprints, which this crate never does.
    key_utils: KeyUtils::new_unimplemented(),
};

/// Without a provider, `jsonwebtoken` panics.
pub(crate) fn install() {
    // Fails only if it is installed already.
    let _ = PROVIDER.install_default();
}

enum PublicKey {
    Rsa(&'static RsaParameters, RsaPublicKeyComponents<Vec<u8>>),
    Curve(UnparsedPublicKey<Vec<u8>>),
}

struct RingVerifier {
    algorithm: Algorithm,
    key: PublicKey,
}

fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>> {
    if key.family() != algorithm.family() {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    let key = match algorithm {
        Algorithm::RS256 => rsa(&signature::RSA_PKCS1_2048_8192_SHA256, key),
        Algorithm::RS384 => rsa(&signature::RSA_PKCS1_2048_8192_SHA384, key),
        Algorithm::RS512 => rsa(&signature::RSA_PKCS1_2048_8192_SHA512, key),
        Algorithm::PS256 => rsa(&signature::RSA_PSS_2048_8192_SHA256, key),
        Algorithm::PS384 => rsa(&signature::RSA_PSS_2048_8192_SHA384, key),
        Algorithm::PS512 => rsa(&signature::RSA_PSS_2048_8192_SHA512, key),
        Algorithm::ES256 => curve(&signature::ECDSA_P256_SHA256_FIXED, key),
        Algorithm::ES384 => curve(&signature::ECDSA_P384_SHA384_FIXED, key),
        Algorithm::EdDSA => curve(&signature::ED25519, key),
        _ => Err(ErrorKind::InvalidAlgorithm.into()),
    }?;
    Ok(Box::new(RingVerifier { algorithm: *algorithm, key }))
}

fn rsa(parameters: &'static RsaParameters, key: &DecodingKey) -> Result<PublicKey> {
    let DecodingKeyKind::RsaModulusExponent { n, e } = key.kind() else {
        return Err(ErrorKind::InvalidKeyFormat.into());
    };
    // RFC 7518 6.3.1.1: some libraries prefix a zero octet, which ring refuses.
    let minimal = |number: &[u8]| number.iter().copied().skip_while(|octet| *octet == 0).collect::<Vec<u8>>();
    Ok(PublicKey::Rsa(parameters, RsaPublicKeyComponents { n: minimal(n), e: minimal(e) }))
}

fn curve(algorithm: &'static dyn VerificationAlgorithm, key: &DecodingKey) -> Result<PublicKey> {
    Ok(PublicKey::Curve(UnparsedPublicKey::new(algorithm, key.try_get_as_bytes()?.to_vec())))
}

impl Verifier<Vec<u8>> for RingVerifier {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> std::result::Result<(), SignatureError> {
        match &self.key {
            PublicKey::Rsa(parameters, key) => key.verify(parameters, message, signature),
            PublicKey::Curve(key) => key.verify(message, signature),
        }
        .map_err(|_| SignatureError::new())
    }
}

impl JwtVerifier for RingVerifier {
    fn algorithm(&self) -> Algorithm {
        self.algorithm
    }
}
