use drover_service::testing::Entity;

use super::*;

fn tea(count: i64) -> Add {
    Add { item: "tea".into(), count }
}

#[test]
fn checkout_empties_the_cart() -> Result<()> {
    let mut cart = Entity::new(service(), "ada");
    cart.ask::<()>("add", tea(2))?;
    cart.ask::<()>("add", tea(1))?;
    assert_eq!(cart.ask("checkout", ()), Ok(Items::from([("tea".into(), 3)])));
    assert_eq!(cart.ask::<()>("checkout", ()), Err(Error::refused("empty", "the cart is empty")));
    Ok(())
}

#[test]
fn the_cart_expires_after_its_last_change() -> Result<()> {
    let mut cart = Entity::new(service(), "ada");
    cart.ask::<()>("add", tea(1))?;
    cart.advance(LIFETIME / 2)?;
    cart.ask::<()>("add", tea(1))?;
    cart.advance(LIFETIME / 2)?;
    assert!(cart.state().is_some());
    cart.advance(LIFETIME / 2)?;
    assert_eq!(cart.state(), None);
    Ok(())
}
