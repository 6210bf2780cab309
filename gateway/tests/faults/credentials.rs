//! The platform's credentials at a provider: tokens that are renewed, and errors that name the account.

use super::*;
use crate::cluster::eventually;

#[tokio::test(flavor = "multi_thread")]
async fn a_new_token_is_sent_and_ids_stay_valid_at_all_gateways() {
    let (world, folder) = (world().await, tempfile::tempdir().unwrap());
    let save = |name: &str, text: &str| std::fs::write(folder.path().join(name), text).unwrap();
    save("ids", "a secret that all gateways share");
    for (name, ids_secret_file) in [("with", folder.path().join("ids")), ("without", "".into())] {
        save("token", "ya29.first-0123456789");
        save("beta", "first-of-beta");
        let files = |config: &mut holdfast_gateway::GatewayConfig| {
            config.upstream.api_key_file = folder.path().join("token");
            config.upstream.tenant_key_files = [("beta".into(), folder.path().join("beta"))].into();
            config.upstream.ids_secret_file.clone_from(&ids_secret_file);
        };
        let (gateway, acme) = (world.gateway(name, files).await, [("x-tenant", "acme")]);
        let made =
            gateway.post(RESPONSES, &acme, &json!({"model": "large", "input": "Hello"})).await.document();
        let sends = async |tenant: &str, token: &str| {
            assert_eq!(gateway.chat(tenant, json!({})).await.status, 200);
            (world.seen.requests().pop().unwrap().headers["authorization"] == format!("Bearer {token}"))
                .then_some(())
        };
        // A shell empties the file before the command that prints the token has run.
        save("token", "");
        save("beta", "\"second-of-beta\"\u{200b}\n");
        eventually("the tenant's new key is sent", async || sends("beta", "second-of-beta").await).await;
        assert!(sends("acme", "ya29.first-0123456789").await.is_some());
        save("token", "\u{feff}ya29.second-0123456789\r\n");
        eventually("the new token is sent", async || sends("acme", "ya29.second-0123456789").await).await;

        let next = json!({"model": "large", "input": "More", "previous_response_id": made["id"]});
        assert_eq!(gateway.post(RESPONSES, &acme, &next).await.status, 200);
        let later = world.gateway(&format!("{name}-later"), files).await;
        assert_eq!(later.post(RESPONSES, &acme, &next).await.status, 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_caller_reads_neither_the_project_nor_the_role() {
    let world = world().await;
    let denied = r#"{"error":{"type":"permission_error","code":"model_not_found","message":"The role moon may not","details":["moon"]}}"#;
    for (reply, kept) in [
        (whole(403, denied), "model_not_found"),
        (whole(403, r#"[{"error":{"code":403,"message":"Denied on project moon"}}]"#), "operator"),
        (events(&[WORD, denied]), "Hello"),
        (
            whole(404, r#"{"error":{"message":"`projects/moon/models/large` was not found"}}"#),
            "/models/large",
        ),
        (
            whole(400, r#"{"message":"arn:aws:iam::1:role/moon cannot use org-moon or proj_moon"}"#),
            " cannot use ",
        ),
        (events(&[WORD, r#"{"error":{"message":"Limit reached in org-moon."}}"#]), "Limit reached"),
    ] {
        let answer = Trial::alone(&world, std::slice::from_ref(&reply), |_| {}).await.ask(CHAT).await;
        assert!(
            answer.status == reply.status && answer.text.contains(kept) && !answer.text.contains("moon"),
            "{}",
            answer.text
        );
    }
}
