//! Verifies TLS client certificates, which must either be signed by a trusted CA or be a trusted CA certificate.
//!
//! webpki rejects clients that present a CA certificate, but OpenSSL and Go accept them, and small installations often
//! use a single certificate for everything. The validity period of every certificate is checked in Python (see
//! `Notice::Certificate`).
//!
//! ring does not support all key types that Go accepts, such as P-521 and 1,024-bit RSA. For those clients, the
//! handshake completes, but the connection is not served until Python has verified the signature with OpenSSL.

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::cell::RefCell;
use std::sync::Arc;
use tokio_rustls::rustls;

/// A handshake signature that ring could not verify. The client uses this signature to demonstrate possession of the
/// certificate's private key.
#[derive(Clone, Debug)]
pub struct UnverifiedSignature {
    /// The TLS `SignatureScheme` code.
    pub scheme: u16,
    /// The message that was signed.
    pub message: Vec<u8>,
    /// The signature bytes.
    pub signature: Vec<u8>,
}

tokio::task_local! {
    /// The unverified signature from the current task's TLS handshake, if any.
    static UNVERIFIED: RefCell<Option<UnverifiedSignature>>;
}

/// Runs a TLS handshake. If an unverified signature is returned, the caller must verify it before serving the client.
pub async fn with_unverified<F: Future>(handshake: F) -> (F::Output, Option<UnverifiedSignature>) {
    let work = async {
        let made = handshake.await;
        (made, UNVERIFIED.with(RefCell::take))
    };
    UNVERIFIED.scope(RefCell::default(), work).await
}

/// Lets the handshake continue if the ring crate rejects the client's signature, and saves the signature for Python to
/// verify later. Signatures can only be saved inside `with_unverified`, so ring's error is returned anywhere else.
fn or_keep(
    verified: Result<HandshakeSignatureValid, Error>,
    message: &[u8],
    signed: &DigitallySignedStruct,
) -> Result<HandshakeSignatureValid, Error> {
    let Err(refusal) = verified else {
        return verified;
    };
    let unverified = UnverifiedSignature {
        scheme: signed.scheme.into(),
        message: message.to_vec(),
        signature: signed.signature().to_vec(),
    };
    match UNVERIFIED.try_with(|kept| kept.replace(Some(unverified))) {
        Ok(_) => Ok(HandshakeSignatureValid::assertion()),
        Err(_) => Err(refusal),
    }
}

/// The client certificate verifier for a listener.
#[derive(Debug)]
pub struct ClientCertificates {
    /// The verifier for CA-signed certificates.
    pub signed: Arc<dyn ClientCertVerifier>,
    /// The trusted CA certificates, which clients may also present directly.
    pub authorities: Vec<CertificateDer<'static>>,
}

impl ClientCertVerifier for ClientCertificates {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.signed.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self
            .authorities
            .iter()
            .any(|authority| authority == end_entity)
        {
            return Ok(ClientCertVerified::assertion());
        }
        self.signed
            .verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verified = self
            .signed
            .verify_tls12_signature(message, certificate, signed);
        or_keep(verified, message, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let verified = self
            .signed
            .verify_tls13_signature(message, certificate, signed);
        let is_old = matches!(
            signed.scheme,
            SignatureScheme::RSA_PKCS1_SHA256
                | SignatureScheme::RSA_PKCS1_SHA384
                | SignatureScheme::RSA_PKCS1_SHA512
        );
        if is_old {
            return verified; // TLS 1.3 does not allow PKCS#1 v1.5 handshake signatures.
        }
        or_keep(verified, message, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        let mut schemes = self.signed.supported_verify_schemes();
        schemes.push(SignatureScheme::ECDSA_NISTP521_SHA512);
        schemes
    }
}
